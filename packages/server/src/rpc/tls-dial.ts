/**
 * TLS for outgoing connections, with etcd's rules: the certificate is read again for every connection, so it can be
 * renewed by replacing the files. The server's certificate must be signed by the CA, match the dialled host and, if
 * names are configured, contain one of them. `skipsVerification` turns these checks off.
 */
import { type ConnectionOptions, checkServerIdentity, type PeerCertificate, type SecureVersion } from "node:tls";
import type { Logger } from "../lib/log.ts";
import { checkNames, cipherList, readPem, tlsVersions } from "./tls.ts";

export interface TlsDialSettings {
  /** Empty: no client certificate is presented. */
  readonly certFile: string;
  readonly keyFile: string;
  /** Takes precedence over `certFile` if set. */
  readonly clientCertFile: string;
  readonly clientKeyFile: string;
  /** Empty: Node's default CAs. Read once. */
  readonly trustedCaFile: string;
  readonly allowedCns: readonly string[];
  readonly allowedHostnames: readonly string[];
  /** Name that the certificate must match instead of the dialled host; empty: the dialled host. */
  readonly serverName: string;
  /** The server uses a self-signed certificate. */
  readonly skipsVerification: boolean;
  readonly cipherSuites: readonly string[];
  readonly minVersion: string;
  readonly maxVersion: string;
}

export type TlsDialOptions = Pick<
  ConnectionOptions,
  "ca" | "cert" | "key" | "rejectUnauthorized" | "servername" | "ciphers" | "minVersion" | "maxVersion"
> & { readonly checkServerIdentity?: (host: string, certificate: PeerCertificate) => Error | undefined };

/** Returns the TLS options for one connection. Logs and throws if the files cannot be read. */
export type TlsDialler = () => TlsDialOptions;

/** Throws if the files are unreadable: a member that cannot dial others should not start. Does not parse them. */
export function createTlsDialler(settings: TlsDialSettings, logger: Logger): TlsDialler {
  const ca = settings.trustedCaFile === "" ? undefined : readPem(settings.trustedCaFile);
  const ciphers = cipherList(settings.cipherSuites);
  const maxVersion: SecureVersion | undefined = tlsVersions[settings.maxVersion];
  const hasOwn = settings.clientCertFile !== "";
  const certFile = hasOwn ? settings.clientCertFile : settings.certFile;
  const keyFile = hasOwn ? settings.clientKeyFile : settings.keyFile;
  const demandsNames = settings.allowedCns.length > 0 || settings.allowedHostnames.length > 0;
  const fixed: TlsDialOptions = {
    ...(ca ? { ca } : {}),
    ...(ciphers ? { ciphers } : {}),
    ...(maxVersion ? { maxVersion } : {}),
    ...(settings.serverName === "" ? {} : { servername: settings.serverName }),
    ...(settings.skipsVerification ? { rejectUnauthorized: false } : {}),
    minVersion: tlsVersions[settings.minVersion] ?? "TLSv1.2",
    checkServerIdentity: (host, certificate) => {
      const mismatch = checkServerIdentity(host, certificate);
      if (mismatch || !demandsNames) return mismatch;
      try {
        checkNames(certificate, settings);
        return undefined;
      } catch (error) {
        return error as Error;
      }
    },
  };
  const dial = (): TlsDialOptions => {
    if (certFile === "") return fixed;
    try {
      return { ...fixed, cert: readPem(certFile), key: readPem(keyFile) };
    } catch (error) {
      logger.warn("failed to find client cert files", { "cert-file": certFile, "key-file": keyFile, error });
      throw error;
    }
  };
  dial();
  return dial;
}

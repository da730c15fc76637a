/**
 * TLS for outgoing connections, with etcd's rules: the certificate is read again for every connection, so it can be
 * renewed by replacing the files. The server's certificate must be signed by the CA, match the dialled host and, if
 * names are configured, contain one of them. `skipsVerification` turns these checks off.
 */
import { type ConnectionOptions, checkServerIdentity } from "node:tls";
import type { Logger } from "../lib/log.ts";
import { checkNames, fixedOptions, readPem, type TlsListenSettings } from "./tls.ts";

/** Without `certFile`, no client certificate is presented; without `trustedCaFile`, Node's default CAs are used. */
export interface TlsDialSettings extends Omit<TlsListenSettings, "clientCertAuth" | "crlFile"> {
  /** Takes precedence over `certFile` if set. */
  readonly clientCertFile: string;
  readonly clientKeyFile: string;
  /** Name that the certificate must match instead of the dialled host; empty: the dialled host. */
  readonly serverName: string;
  /** The server uses a self-signed certificate. */
  readonly skipsVerification: boolean;
}

/** Returns the TLS options for one connection. Logs and throws if the files cannot be read. */
export type TlsDialler = () => ConnectionOptions;

/** Throws if the files are unreadable: a member that cannot dial others should not start. Does not parse them. */
export function createTlsDialler(settings: TlsDialSettings, logger: Logger): TlsDialler {
  const hasOwn = settings.clientCertFile !== "";
  const certFile = hasOwn ? settings.clientCertFile : settings.certFile;
  const keyFile = hasOwn ? settings.clientKeyFile : settings.keyFile;
  const fixed: ConnectionOptions = {
    ...fixedOptions(settings),
    ...(settings.serverName === "" ? {} : { servername: settings.serverName }),
    ...(settings.skipsVerification ? { rejectUnauthorized: false } : {}),
    checkServerIdentity: (host, certificate) => {
      const mismatch = checkServerIdentity(host, certificate);
      if (mismatch) return mismatch;
      try {
        checkNames(certificate, settings);
        return undefined;
      } catch (error) {
        return error as Error;
      }
    },
  };
  const dial = (): ConnectionOptions => {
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

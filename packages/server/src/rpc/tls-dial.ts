/**
 * TLS for outgoing connections, with etcd's rules: the files are read again for every connection, so they can be
 * renewed by replacing them. The server's certificate must be signed by the CA, match the dialled host and, if
 * names are configured, contain one of them. `skipsVerification` turns these checks off.
 */
import { ClientTls } from "@etcd-ts/client/net";
import type { Logger } from "../lib/log.ts";
import { alertRefusedServer } from "../lib/net/tls-alert.ts";
import { followWithLog } from "./client-tls.ts";
import { checkNames, protocolOptions, type TlsListenSettings } from "./tls.ts";

/** Without `certFile`, no client certificate is presented; without `trustedCaFile`, the system's CAs are used. */
export interface TlsDialSettings extends Omit<TlsListenSettings, "clientCertAuth" | "crlFile"> {
  /** Takes precedence over `certFile` if set. */
  readonly clientCertFile: string;
  readonly clientKeyFile: string;
  /** Name that the certificate must match instead of the dialled host; empty: the dialled host. */
  readonly serverName: string;
  /** The server uses a self-signed certificate. */
  readonly skipsVerification: boolean;
}

/** Opens TLS connections. Logs and throws if the files cannot be read. */
export type TlsDialler = ClientTls;

/** Throws if the files are unusable: a member that cannot dial others should not start. */
export function createTlsDialler(settings: TlsDialSettings, logger: Logger): TlsDialler {
  const hasOwn = settings.clientCertFile !== "";
  const certFile = hasOwn ? settings.clientCertFile : settings.certFile;
  const keyFile = certFile === "" ? "" : hasOwn ? settings.clientKeyFile : settings.keyFile;
  const files = followWithLog({ caFile: settings.trustedCaFile, certFile, keyFile }, logger);
  files();
  return new ClientTls({
    protocol: protocolOptions(settings),
    serverName: settings.serverName,
    skipVerify: settings.skipsVerification,
    checkCertificate: (certificate) => checkNames(certificate, settings),
    prepare: alertRefusedServer,
    reload() {
      try {
        return files();
      } catch (error) {
        logger.warn("failed to find client cert files", { "cert-file": certFile, "key-file": keyFile, error });
        throw error;
      }
    },
  });
}

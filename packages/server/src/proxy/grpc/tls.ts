/** TLS of the proxy, towards its clients and towards the cluster. */
import { X509Certificate } from "node:crypto";
import path from "node:path";
import type { Flags } from "@etcd-ts/cli";
import type { TlsOptions } from "@etcd-ts/client";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/log.ts";
import type { Random } from "../../lib/random.ts";
import { checkTlsVersions } from "../../lib/net/tls-versions.ts";
import { cipherList, createTlsAcceptor, readClientTls, selfSignedFiles, type TlsAcceptor } from "../../rpc/index.ts";

export interface ListenTls {
  readonly acceptor: TlsAcceptor;
  /** Settings for the connection of the proxy to itself. */
  readonly self: TlsOptions;
}

/** Returns the TLS settings for clients of the proxy; undefined if none are configured. */
export async function listenTls(
  flags: Flags,
  deps: { clock: Clock; random: Random; logger: Logger },
): Promise<ListenTls | undefined> {
  const { logger } = deps;
  const trustedCaFile = flags.string("trusted-ca-file");
  const crlFile = flags.string("client-crl-file");
  const given = { certFile: flags.string("cert-file"), keyFile: flags.string("key-file") };
  const cipherSuites = flags.list("listen-cipher-suites");
  const [minVersion, maxVersion] = [flags.string("tls-min-version"), flags.string("tls-max-version")];
  cipherList(cipherSuites); // refuses unknown names even without TLS
  checkTlsVersions(minVersion, maxVersion, cipherSuites);
  const isEmpty = trustedCaFile === "" && given.certFile === "" && given.keyFile === "";
  if (isEmpty && !flags.bool("auto-tls")) return undefined;
  const files = isEmpty
    ? await selfSignedFiles({
        folder: path.join(flags.string("data-dir"), "fixtures", "proxy"),
        hosts: [flags.string("listen-addr")],
        validityYears: flags.number("self-signed-cert-validity"),
        ...deps,
      })
    : given;
  const { certFile, keyFile } = files;
  if (certFile === "" || keyFile === "") {
    throw new Error(`KeyFile and CertFile must both be present[key: ${keyFile}, cert: ${certFile}]`);
  }
  logger.info("gRPC proxy server TLS", {
    "tls-info": `cert = ${certFile}, key = ${keyFile}, trusted-ca = ${trustedCaFile}, crl-file = ${crlFile}`,
  });
  const settings = {
    ...{ certFile, keyFile, trustedCaFile, crlFile, clientCertAuth: false, allowedCns: [], allowedHostnames: [] },
    ...{ cipherSuites, minVersion, maxVersion },
  };
  const self = { ...readClientTls({ caFile: trustedCaFile, certFile, keyFile }), skipVerify: isEmpty };
  return { acceptor: createTlsAcceptor({ settings, logger, side: "client", prefersHttp2: true }), self };
}

/** Returns the TLS settings for the members; undefined if none are configured. */
export function memberTls(flags: Flags, logger: Logger): TlsOptions | undefined {
  const [caFile, certFile, keyFile] = [flags.string("cacert"), flags.string("cert"), flags.string("key")];
  const skipVerify = flags.bool("insecure-skip-tls-verify");
  if (caFile === "" && certFile === "" && keyFile === "" && !skipVerify) return undefined;
  const options = readClientTls({ caFile, certFile, keyFile }, logger);
  // Refuse a common name, also in a renewed certificate: members would authenticate the proxy's clients as that user.
  const reload = () => {
    const current = options.reload();
    const name = current.cert && /^CN=(.+)$/m.exec(new X509Certificate(current.cert).subject)?.[1];
    if (name) throw new Error(`cert has non empty Common Name (${name}): ${certFile}`);
    return current;
  };
  reload();
  if (skipVerify) {
    logger.warn("--insecure-skip-tls-verify was given, the certificates of the members are not verified");
  }
  logger.info("gRPC proxy client TLS", { "tls-info": `cert = ${certFile}, key = ${keyFile}, trusted-ca = ${caFile}` });
  return { ...options, reload, skipVerify };
}

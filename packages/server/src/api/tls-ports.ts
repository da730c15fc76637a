/**
 * TLS of the client and peer ports: which ports use it, with which certificates, and how peer addresses are verified.
 */
import { reverse } from "node:dns/promises";
import type { Socket } from "node:net";
import path from "node:path";
import type { PeerCertificate } from "node:tls";
import { alternativeNames, canonicalIp, machineNames } from "@etcd-ts/client/net";
import type { Config, TlsSettings } from "../config/index.ts";
import type { Clock } from "../lib/clock.ts";
import { isTlsScheme, parseEtcdUrl } from "../lib/net/listen-url.ts";
import type { Logger } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import {
  cipherList,
  createTlsAcceptor,
  createTlsDialler,
  selfSignedFiles,
  type TlsAcceptor,
  type TlsDialler,
} from "../rpc/index.ts";

export interface TlsPortsDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

function goList(values: readonly string[]): string {
  return `[${values.join(" ")}]`;
}

/**
 * Returns the effective TLS settings, or undefined if this side has no certificates. Throws etcd's error text for
 * invalid settings.
 */
export async function resolveTlsSettings(
  side: "client" | "peer",
  urls: readonly string[],
  config: Config,
  deps: TlsPortsDeps,
): Promise<TlsSettings | undefined> {
  const { logger } = deps;
  cipherList(config.cipherSuites);
  let tls = side === "client" ? config.clientTls : config.peerTls;
  const isEmpty = tls.certFile === "" && tls.keyFile === "";
  if (tls.autoTls && !isEmpty) {
    logger.warn(`ignoring ${side} auto TLS since certs given`);
  } else if (tls.autoTls) {
    const generated = await selfSignedFiles({
      folder: path.join(config.dataDir, "fixtures", side),
      hosts: urls.map((url) => parseEtcdUrl(url).host),
      validityYears: config.selfSignedCertValidityYears,
      ...deps,
    });
    tls = { ...tls, ...generated };
    if (side === "peer") {
      // Members with self-signed certificates cannot verify each other, so drop the client certificate settings.
      tls = { ...tls, clientCertFile: "", clientKeyFile: "", trustedCaFile: "", crlFile: "", clientCertAuth: false };
    }
  } else if (isEmpty) {
    return undefined;
  }
  if (tls.certFile === "" || tls.keyFile === "") {
    throw new Error(`KeyFile and CertFile must both be present[key: ${tls.keyFile}, cert: ${tls.certFile}]`);
  }
  if ((tls.clientCertFile === "") !== (tls.clientKeyFile === "")) {
    throw new Error(
      `ClientKeyFile and ClientCertFile must both be present or both absent: key: ${tls.clientKeyFile}, cert: ${tls.clientCertFile}]`,
    );
  }
  if (tls.allowedCns.length > 0 && tls.allowedHostnames.length > 0) {
    throw new Error(
      `AllowedCNs and AllowedHostnames are mutually exclusive (cns=${goList(tls.allowedCns)}, hostnames=${goList(tls.allowedHostnames)})`,
    );
  }
  logger.info(`starting with ${side} TLS`, {
    "tls-info": `cert = ${tls.certFile}, key = ${tls.keyFile}, client-cert=${tls.clientCertFile}, client-key=${tls.clientKeyFile}, trusted-ca = ${tls.trustedCaFile}, client-cert-auth = ${tls.clientCertAuth}, crl-file = ${tls.crlFile}`,
    "cipher-suites": config.cipherSuites,
  });
  return tls;
}

function protocolSettings({ cipherSuites, tlsMinVersion, tlsMaxVersion }: Config) {
  return { cipherSuites, minVersion: tlsMinVersion, maxVersion: tlsMaxVersion };
}

/** Returns the acceptor that terminates TLS for the connections of one side. */
export function acceptorOf(
  side: "client" | "peer",
  tls: TlsSettings,
  config: Config,
  logger: Logger,
  checksAddress: boolean,
): TlsAcceptor {
  return createTlsAcceptor({
    settings: { ...tls, ...protocolSettings(config) },
    logger,
    side,
    // As in etcd, peer ports use HTTP/2 only for gRPC.
    prefersHttp2: side === "client",
    ...(checksAddress && !tls.skipClientSanVerification ? { refuse: verifyPeerAddress } : {}),
  });
}

/**
 * Returns the TLS settings for dialling other members. A member without certificates needs them too, as the URLs of the
 * others may still be `https`. `tls` is the result of {@link resolveTlsSettings} for the peer side.
 */
export function diallerOf(
  tls: TlsSettings | undefined,
  serverName: string,
  config: Config,
  logger: Logger,
): TlsDialler {
  const { peerTls } = config;
  const isSelfSigned = tls !== undefined && peerTls.autoTls && peerTls.certFile === "" && peerTls.keyFile === "";
  const settings = tls ?? { ...peerTls, allowedCns: [], allowedHostnames: [] };
  return createTlsDialler(
    { ...settings, ...protocolSettings(config), serverName, skipsVerification: isSelfSigned },
    logger,
  );
}

/** Warns about plain-text URLs, which ignore the TLS settings. Throws for a TLS URL if there is no certificate. */
export function checkSchemes(
  side: "client" | "peer",
  urls: readonly string[],
  tls: TlsSettings | undefined,
  configured: TlsSettings,
  logger: Logger,
): void {
  for (const url of urls) {
    const { scheme, host } = parseEtcdUrl(url);
    if (isTlsScheme(scheme)) {
      if (tls) continue;
      throw new Error(
        side === "client"
          ? `TLS key/cert (--cert-file, --key-file) must be provided for client url ${url} with HTTPS scheme`
          : `cannot listen on TLS for ${host}: KeyFile and CertFile are not presented`,
      );
    }
    const what = side === "client" ? "scheme is http or unix" : "scheme is HTTP";
    const fields = { [`${side}-url`]: url };
    if (tls) logger.warn(`${what} while key and cert files are present; ignoring key and cert files`, fields);
    if (configured.clientCertAuth) {
      const flag = side === "client" ? "--client-cert-auth" : "--peer-client-cert-auth";
      logger.warn(`${what} while ${flag} is enabled; ignoring client cert auth for this URL`, fields);
    }
  }
}

function matchesSuffix(pattern: string, name: string): boolean {
  const host = name.replace(/\.$/, "");
  if (pattern === host) return true;
  return pattern.startsWith("*.") && host.endsWith(pattern.substring(1));
}

/**
 * Verifies the address of a peer whose certificate contains host names or addresses: the certificate must contain the
 * remote address, or a name that DNS maps to or from it. Returns the reason for refusing the connection, if any.
 */
async function verifyPeerAddress(certificate: PeerCertificate, socket: Socket): Promise<string | undefined> {
  const { dns, ip } = alternativeNames(certificate);
  if (dns.length === 0 && ip.length === 0) return undefined;
  const remote = canonicalIp(socket.remoteAddress ?? "") ?? "";
  if (ip.includes(remote)) return undefined;
  const isMappedFrom = async () =>
    (await reverse(remote)).some((name) => dns.some((pattern) => matchesSuffix(pattern, name)));
  const isMappedTo = async (name: string) => (await machineNames.addressesOf(name)).map(canonicalIp).includes(remote);
  // All at once: a certificate often names every member, and one of them may get no answer.
  const checks =
    dns.length === 0 ? [] : [isMappedFrom(), ...dns.filter((name) => !name.startsWith("*.")).map(isMappedTo)];
  return Promise.any(checks.map(async (check) => ((await check) ? undefined : Promise.reject()))).catch(
    () => `tls: ${JSON.stringify(remote)} does not match any of DNSNames ${JSON.stringify(dns)}`,
  );
}

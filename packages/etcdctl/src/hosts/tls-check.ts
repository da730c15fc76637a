// Judges the certificates with which a member would start, as its peers and its clients will.
import { Certificate, checkAny, pemBlocks, type TlsPaths, type Usage, verifyChain } from "@etcd-ts/client/net";
import { missingHostOf } from "../members/certificate-names.ts";
import type { Loaded, PeerTls, TlsFiles } from "../agent/tls.ts";
import type { Settings } from "./settings.ts";
import { shellCommand } from "@etcd-ts/cli";

export const TLS_ROLES = ["server", "peer", "peerClient"] as const;
export type TlsRole = (typeof TLS_ROLES)[number];

/** What a member has, and for which of its connections it needs TLS. */
export interface TlsFacts extends Omit<TlsFiles, "loaded"> {
  readonly address: string;
  readonly settings: Settings;
  readonly loaded: Readonly<Partial<Record<TlsRole, Loaded>>>;
  /** Those under which the others dial it. Empty if it has no peers. */
  readonly peerUrls: readonly string[];
  /** Its clients do not verify the server certificate, so etcd only has to load that. */
  readonly isUnverified: boolean;
  /** The clock of the machine that runs the command. */
  readonly referenceMs: number;
}

export interface TlsFault {
  readonly address: string;
  readonly role: TlsRole;
  /** Names the file. */
  readonly text: string;
  readonly fix: string;
  /** A file is missing or closed, which a step before the start may yet change. */
  readonly isOfAccess?: boolean;
  readonly isExpired?: boolean;
  /** Equal for the same fault on several hosts. */
  readonly key?: string;
}

export function tlsPathsOf(settings: Settings, role: TlsRole): TlsPaths {
  const side = role === "server" ? "" : "peer-";
  const pair = role === "peerClient" && settings.flag("peer-client-cert-file") ? "peer-client-" : side;
  const [certFile, keyFile] = [settings.file(`${pair}cert-file`), settings.file(`${pair}key-file`)];
  return { caFile: settings.file(`${side}trusted-ca-file`), certFile, keyFile };
}

/** Returns undefined if it is unknown with which files the member dials its peers. */
export function peerTlsOf(settings: Settings): PeerTls | undefined {
  const paths = tlsPathsOf(settings, "peerClient");
  const isKnown = paths.certFile !== "" || (settings.isKnown && !settings.isOn("peer-auto-tls"));
  return isKnown ? { ...paths, skipVerify: false } : undefined;
}

/** etcd ignores the files of a port without TLS. */
export function rolesOf(settings: Settings): TlsRole[] {
  const hasTls = (name: string): boolean => /(?:https|unixs):/.test(settings.flag(name));
  const isUsed = (role: TlsRole): boolean => hasTls(role === "server" ? "listen-client-urls" : "listen-peer-urls");
  return TLS_ROLES.filter((role) => isUsed(role) && tlsPathsOf(settings, role).certFile !== "");
}

function certificatesIn({ loaded }: TlsFacts, role: TlsRole, kind: "cert" | "ca"): Certificate[] {
  const found = loaded[role];
  if (!found || "problem" in found || found[kind] === "") return [];
  return pemBlocks({ name: role, bytes: Buffer.from(found[kind]) }).map(({ der }) => new Certificate(der));
}

const usageOf = (role: TlsRole): Usage => (role === "peerClient" ? "clientAuth" : "serverAuth");
const dateText = (ms: number): string => new Date(ms).toISOString().replace(".000", "");

/** A member checks the certificate of a peer that dials it only if it has a CA, or is told to. */
const asksPeers = ({ settings }: TlsFacts): boolean =>
  settings.flag("peer-trusted-ca-file") !== "" || settings.isOn("peer-client-cert-auth");

const isValidAt = ({ notBeforeMs, notAfterMs }: Certificate, ms: number): boolean =>
  notBeforeMs <= ms && ms <= notAfterMs;

/** A file may keep an expired CA beside its successor. Clients may have another CA than the server, but peers do not. */
function expiredCaOf(facts: TlsFacts, role: TlsRole): Certificate | undefined {
  const all = certificatesIn(facts, role, "ca");
  const chain = role === "server" ? [] : certificatesIn(facts, role, "cert");
  const issuers = all.filter((ca) => chain.some(({ x509 }) => x509.checkIssued(ca.x509)));
  const needed = issuers.length > 0 ? issuers : all;
  return needed.every(({ notAfterMs }) => facts.nowMs > notAfterMs) ? needed[0] : undefined;
}

/** Returns a command that renews a certificate with the same key, names and usages, if its CA's key is on the host. */
export function opensslRenewal(facts: TlsFacts, role: TlsRole): string | undefined {
  const { certFile, keyFile, caFile } = tlsPathsOf(facts.settings, role);
  const loaded = facts.loaded[role];
  const caKeyFile = loaded && "caKeyFile" in loaded ? loaded.caKeyFile : undefined;
  const [leaf, ...intermediates] = certificatesIn(facts, role, "cert");
  const [ca] = certificatesIn(facts, role, "ca");
  const isIssuer = ca !== undefined && isValidAt(ca, facts.nowMs) && leaf?.x509.checkIssued(ca.x509);
  if (!caKeyFile || !isIssuer || intermediates.length > 0 || certFile === keyFile) return undefined;

  const x509 = (...words: string[]): string => shellCommand(["openssl", "x509", ...words, "-copy_extensions", "copy"]);
  const renewed = `${certFile}.new`;
  const request = x509("-x509toreq", "-in", certFile, "-signkey", keyFile);
  const signing = x509("-req", "-CA", caFile, "-CAkey", caKeyFile, "-days", "365", "-out", renewed);
  // cp keeps the owner and the mode of the file that it overwrites.
  return `${request} | ${signing} && ${shellCommand(["cp", renewed, certFile])}`;
}

function faultOfRole(facts: TlsFacts, role: TlsRole): Omit<TlsFault, "address" | "role"> | undefined {
  const { address, settings, nowMs, referenceMs, peerUrls } = facts;
  const { certFile, keyFile, caFile } = tlsPathsOf(settings, role);
  const loaded = facts.loaded[role];
  if (!loaded) return undefined;
  if ("problem" in loaded) {
    const fix = `Correct the file, or its name in ${settings.originOf(role === "server" ? "cert-file" : "peer-cert-file")}.`;
    return { text: `etcd on ${address} cannot load its TLS files: ${loaded.problem}.`, fix, isOfAccess: true };
  }
  const closed = [keyFile, certFile, caFile].find((file) => facts.unreadable.includes(file));
  if (closed)
    return {
      text: `etcd's user cannot read ${address}:${closed}.`,
      fix: "Make that user its owner with chown.",
      isOfAccess: true,
    };

  const [leaf] = certificatesIn(facts, role, "cert");
  const isUncheckedByPeers = peerUrls.length === 0 || (role === "peerClient" && !asksPeers(facts));
  const isUnchecked = role === "server" ? facts.isUnverified : isUncheckedByPeers;
  if (!leaf || isUnchecked) return undefined;
  const file = `${address}:${certFile}`;
  if (!isValidAt(leaf, nowMs) && isValidAt(leaf, referenceMs)) {
    const text = `The clock of ${address} says ${dateText(nowMs)}, when ${certFile} is not valid. This machine's says ${dateText(referenceMs)}.`;
    return { text, fix: "Correct the clock that is wrong." };
  }
  if (nowMs > leaf.notAfterMs) {
    const text = `${file} expired at ${dateText(leaf.notAfterMs)}.`;
    return { text, fix: "Renew it.", isExpired: true, key: `expired ${certFile}` };
  }
  if (nowMs < leaf.notBeforeMs)
    return { text: `${file} is not valid before ${dateText(leaf.notBeforeMs)}.`, fix: "Check the clock of that host." };
  const expiredCa = expiredCaOf(facts, role);
  if (expiredCa) {
    const text = `The CA in ${address}:${caFile} expired at ${dateText(expiredCa.notAfterMs)}.`;
    const fix = "Renew it with the same key, as in docs/operating/tls-and-auth.md of etcd-ts.";
    return { text, fix, key: `expired ${caFile}` };
  }
  try {
    checkAny(leaf, usageOf(role), nowMs);
  } catch (error) {
    const usages = role === "server" ? "serverAuth" : "serverAuth and clientAuth";
    return { text: `${file} would be refused: ${(error as Error).message}.`, fix: `Issue one that allows ${usages}.` };
  }

  const missing = role === "peer" ? missingHostOf(leaf.x509, role, peerUrls) : undefined;
  if (missing === undefined) return undefined;
  const fix = "Issue a certificate with that name among its subjectAltNames.";
  return { text: `${file} is not for ${missing}, which is in its peer URL.`, fix };
}

/** Returns the faults that a member has whatever its peers trust. */
export function ownFaults(facts: TlsFacts): TlsFault[] {
  const faults = TLS_ROLES.flatMap((role) => {
    const fault = faultOfRole(facts, role);
    return fault ? { ...fault, address: facts.address, role } : [];
  });
  return faults.filter((fault) => fault === faults.find(({ text }) => text === fault.text));
}

/** Returns why `peer` would not accept the certificates of `own`, if both start with the files that they have now. */
export function faultTowards(own: TlsFacts, peer: TlsFacts): TlsFault | undefined {
  const anchors = certificatesIn(peer, "peer", "ca");
  const caFile = `${peer.address}:${tlsPathsOf(peer.settings, "peer").caFile}`;
  const allowed = peer.settings.list("peer-cert-allowed-cn");
  for (const role of ["peer", "peerClient"] as const) {
    const [leaf, ...intermediates] = certificatesIn(own, role, "cert");
    if (!leaf || anchors.length === 0) continue;
    const refused = (reason: string, fix: string): TlsFault => {
      const text = `${peer.address} would refuse ${own.address}:${tlsPathsOf(own.settings, role).certFile}: ${reason}.`;
      return { address: own.address, role, text, fix };
    };
    try {
      verifyChain(leaf, { anchors, intermediates, usage: usageOf(role), nowMs: peer.nowMs });
    } catch (error) {
      return refused((error as Error).message, `Put a valid certificate of its CA into ${caFile}.`);
    }
    const commonName = String(leaf.x509.toLegacyObject().subject?.CN ?? "");
    if (role === "peerClient" && allowed.length > 0 && !allowed.includes(commonName))
      return refused(
        `its common name is not ${allowed.join(" or ")}`,
        `Correct it, or ${peer.settings.originOf("peer-cert-allowed-cn")}.`,
      );
  }
  return undefined;
}

// Tries etcd's TLS files on its own host. No private key leaves it.
import { createPrivateKey, X509Certificate } from "node:crypto";
import fs from "node:fs";
import type { IncomingMessage } from "node:http";
import { json } from "node:stream/consumers";
import { dial as connect, followTlsFiles, httpGet, parseEndpoint, type TlsPaths } from "@etcd-ts/client/net";
import { errnoText } from "@etcd-ts/formats/go/errno";
import { execute } from "../hosts/execute.ts";

const DIAL_TIMEOUT_MS = 5_000;
/** A proxy of the login is not that of etcd. */
const DIRECT = { isDirect: true } as const;

/** The certificates are in PEM. */
export type Loaded =
  | { readonly cert: string; readonly ca: string; readonly caKeyFile?: string | undefined }
  | { readonly problem: string };

export interface Account {
  readonly user: string;
  readonly groups: readonly string[];
}

/** Returns the file with the CA's key, under one of the names that OpenSSL's guides and cfssl give it. */
function keyBeside(caFile: string, ca: string): string | undefined {
  const stem = caFile.replace(/\.\w+$/, "");
  return [`${stem}.key`, `${stem}-key.pem`].find((file) => {
    try {
      return new X509Certificate(ca).checkPrivateKey(createPrivateKey(fs.readFileSync(file)));
    } catch {
      return false;
    }
  });
}

function load(paths: TlsPaths): Loaded {
  try {
    const { cert = "", ca = "" } = followTlsFiles(paths)();
    return { cert: String(cert), ca: String(ca), caKeyFile: keyBeside(paths.caFile, String(ca)) };
  } catch (error) {
    return { problem: errnoText(error) };
  }
}

/** Lets the kernel decide, because of groups, access lists and the directories above. Returns none if it cannot try. */
async function unreadableBy({ user, groups }: Account, files: readonly string[]): Promise<string[]> {
  const idsOf = async (flag: string): Promise<number[]> =>
    (await execute(["id", flag, "--", user])).stdout.split(/\s+/).filter(Boolean).map(Number);
  const [[uid], gids] = await Promise.all([idsOf("-u"), idsOf("-G")]);
  if (!uid || gids.length === 0 || process.getuid?.() !== 0) return [];

  // Other calls share this process. They read their files synchronously, so none does that as the other user.
  const own = { groups: process.getgroups?.() ?? [], gid: process.getegid?.() ?? 0 };
  try {
    process.setgroups?.([...gids, ...groups.map((group) => (/^\d+$/.test(group) ? Number(group) : group))]);
    process.setegid?.(gids[0] as number);
    process.seteuid?.(uid);
    return files.filter((file) => {
      try {
        fs.closeSync(fs.openSync(file, "r"));
        return false;
      } catch (error) {
        return (error as NodeJS.ErrnoException).code === "EACCES";
      }
    });
  } finally {
    process.seteuid?.(0);
    process.setegid?.(own.gid);
    process.setgroups?.(own.groups);
  }
}

export interface TlsFiles {
  /** The host's clock. */
  readonly nowMs: number;
  readonly loaded: readonly Loaded[];
  readonly unreadable: readonly string[];
}

export async function tlsFiles(request: {
  sets: readonly TlsPaths[];
  account: Account | undefined;
}): Promise<TlsFiles> {
  const { sets, account } = request;
  const files = new Set(sets.flatMap(({ caFile, certFile, keyFile }) => [caFile, certFile, keyFile]).filter(Boolean));
  const loaded = sets.map(load);
  return { nowMs: Date.now(), loaded, unreadable: account ? await unreadableBy(account, [...files]) : [] };
}

export interface PeerTls extends TlsPaths {
  readonly skipVerify: boolean;
}

export interface DialRequest {
  readonly urls: readonly string[];
  /** Without it, a TCP connection is enough. */
  readonly as?: PeerTls | undefined;
}

function getPage(url: string, path: string, as: PeerTls): Promise<IncomingMessage> {
  const tls = { ...followTlsFiles(as)(), skipVerify: as.skipVerify };
  return httpGet(parseEndpoint(url, false), path, { tls, timeoutMs: DIAL_TIMEOUT_MS, ...DIRECT });
}

/** Returns for each URL why it fails; null if it works. A peer checks the client after the handshake, so it must answer. */
export function dial({ urls, as }: DialRequest): Promise<(string | null)[]> {
  const attempt = async (url: string): Promise<null> => {
    const opened = as
      ? await getPage(url, "/version", as)
      : await connect(parseEndpoint(url, false), { signal: AbortSignal.timeout(DIAL_TIMEOUT_MS), ...DIRECT });
    opened.destroy();
    return null;
  };
  return Promise.all(urls.map((url) => attempt(url).catch(errnoText)));
}

/** Returns the client URLs of all members that these peers know. */
export async function clientUrls({ urls, as }: DialRequest): Promise<string[]> {
  const ask = async (url: string): Promise<string[]> => {
    const members = as ? await json(await getPage(url, "/members", as)) : [];
    return (members as { clientURLs?: string[] }[]).flatMap(({ clientURLs = [] }) => clientURLs);
  };
  return (await Promise.all(urls.map((url) => ask(url).catch(() => [])))).flat();
}

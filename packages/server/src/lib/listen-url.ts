/**
 * Parses and checks listen and advertised URLs: lists of `scheme://host:port` or Unix sockets, sorted, without
 * duplicates.
 */
import { isIP } from "node:net";
import { type GoUrl, parseGoUrl } from "./go-url.ts";

/**
 * `host` includes the port: `127.0.0.1:2379`, `[::1]:2379`. For Unix sockets it is the text between `//` and the path.
 */
export type EtcdUrl = GoUrl;

/** Splits `host:port` or `[host]:port`; undefined if there is no port. */
export function splitHostPort(host: string): { readonly host: string; readonly port: string } | undefined {
  const match = /^\[([^\]]*)\]:([^:]*)$/.exec(host) ?? /^([^:[\]]*):([^:]*)$/.exec(host);
  return match ? { host: match[1] ?? "", port: match[2] ?? "" } : undefined;
}

/**
 * Parses one URL. Throws an Error with etcd's text. `text` of the result is Go's form of the URL, which may differ from
 * the input: member IDs are hashes of these texts, so all members must use the same form.
 */
export function parseEtcdUrl(given: string): EtcdUrl {
  // Go's TrimSpace removes other characters than JavaScript's trim(). The lookbehind avoids quadratic time.
  const text = given.replace(/^\p{White_Space}+|(?<!\p{White_Space})\p{White_Space}+$/gu, "");
  const url = parseGoUrl(text);
  switch (url.scheme) {
    case "http":
    case "https":
      if (!splitHostPort(url.host)) throw new Error(`URL address does not have the form "host:port": ${text}`);
      if (url.path !== "") throw new Error(`URL must not contain a path: ${text}`);
      return url;
    case "unix":
    case "unixs":
      return url;
    default:
      throw new Error(`URL scheme must be http, https, unix, or unixs: ${text}`);
  }
}

export function isEtcdUrl(text: string): boolean {
  try {
    parseEtcdUrl(text);
    return true;
  } catch {
    return false;
  }
}

/** Parses a comma-separated list; returns it sorted and without duplicates. */
export function parseEtcdUrls(list: string): string[] {
  const texts = list.split(",").map((text) => parseEtcdUrl(text).text);
  return [...new Set(texts)].sort();
}

export function isUnixScheme(scheme: string): boolean {
  return scheme === "unix" || scheme === "unixs";
}

export function isTlsScheme(scheme: string): boolean {
  return scheme === "https" || scheme === "unixs";
}

/** Checks listen URLs: sockets are bound to IP addresses, so host names other than localhost are rejected. */
export function checkBindUrls(urls: readonly string[]): void {
  for (const text of urls) {
    const url = parseEtcdUrl(text);
    if (isUnixScheme(url.scheme)) continue;
    const host = splitHostPort(url.host)?.host ?? "";
    if (host === "localhost") continue;
    if (isIP(host.replace(/%.*$/, "")) === 0) throw new Error(`expected IP in URL for binding (${text})`);
  }
}

/** Checks advertised URLs, which must have a host. */
export function checkHostUrls(urls: readonly string[]): void {
  for (const text of urls) {
    const { host } = parseEtcdUrl(text);
    const parts = splitHostPort(host);
    if (!parts) throw new Error(`address ${host}: missing port in address`);
    if (parts.host === "") throw new Error(`unexpected empty host (${text})`);
  }
}

/**
 * Parses `a=http://1.2.3.4:2380,b=...` into a map from name to URLs. A name may occur several times; blanks around
 * parts are ignored.
 */
export function parseInitialCluster(text: string): Map<string, string[]> {
  const urls = new Map<string, string[]>();
  for (const part of text.split(",")) {
    const trimmed = part.trim();
    if (trimmed === "") continue;
    const [name = "", url = ""] = trimmed.split(/=(.*)/s);
    urls.set(name, [...(urls.get(name) ?? []), parseEtcdUrl(url).text].sort());
  }
  return urls;
}

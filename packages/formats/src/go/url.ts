/**
 * Parses and prints URLs like Go's net/url. Malformed input is never corrected, so Go etcd members accept every
 * URL that is accepted here. Where Go releases differ, this follows the newest and strictest one (1.26).
 */
import { isIPv6 } from "node:net";
import { quote } from "./quote.ts";

export interface GoUrl {
  /** Lower case; empty if missing. */
  readonly scheme: string;
  /** `host:port` without user information, percent-decoded. */
  readonly host: string;
  /** Percent-decoded. */
  readonly path: string;
  /** The URL as Go prints it. */
  readonly text: string;
}

/** Characters that need no percent-encoding in one part of a URL. */
type Unescaped = RegExp;

const HOST: Unescaped = /[\w.~!$&'()*+,;=:[\]<>"-]/;
const PATH: Unescaped = /[\w.~$&+,/:;=@-]/;
const USER: Unescaped = /[\w.~$&+,;=-]/;
const FRAGMENT: Unescaped = /[\w.~$&+,/:;=?@!()*-]/;

/** Splits `host:port` or `[host]:port`; undefined if there is no port. */
export function splitHostPort(host: string): { readonly host: string; readonly port: string } | undefined {
  const match = /^\[([^\]]*)\]:([^:]*)$/.exec(host) ?? /^([^:[\]]*):([^:]*)$/.exec(host);
  return match ? { host: match[1] ?? "", port: match[2] ?? "" } : undefined;
}

/** Returns `host:port`, or `[host]:port` for an IPv6 address. */
export function joinHostPort(host: string, port: number | string | undefined): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/**
 * Parses the URL of a member. Throws an Error with etcd's text. The result's `text` is the URL as Go prints it and may
 * differ from the input. Member IDs are hashes of these URLs, so all members must use the same form.
 */
export function parseEtcdUrl(given: string): GoUrl {
  // Go's TrimSpace and JavaScript's trim() remove different characters. The lookbehind avoids quadratic time.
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

/** Parses a URL. Throws an Error with Go's text, `parse "URL": REASON`. */
function parseGoUrl(text: string): GoUrl {
  const hash = text.indexOf("#");
  const body = hash < 0 ? text : text.slice(0, hash);
  const url = withUrlInError(body, () => parseBody(body));
  const fragment = hash < 0 ? "" : withUrlInError(text, () => reprint(text.slice(hash + 1), FRAGMENT));
  return fragment === "" ? url : { ...url, text: `${url.text}#${fragment}` };
}

function withUrlInError<T>(text: string, parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    throw new Error(`parse ${quote(text)}: ${(error as Error).message}`);
  }
}

function parseBody(text: string): GoUrl {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: control characters are rejected here
  if (/[\x00-\x1f\x7f]/.test(text)) throw new Error("net/url: invalid control character in URL");
  if (/\p{Surrogate}/u.test(text)) throw new Error("invalid UTF-8 in URL");
  if (text.startsWith(":")) throw new Error("missing protocol scheme");
  const prefix = /^([A-Za-z][A-Za-z0-9+.-]*):/.exec(text);
  const scheme = (prefix?.[1] ?? "").toLowerCase();
  const start = prefix ? `${scheme}:` : "";
  const afterScheme = text.slice(prefix?.[0].length ?? 0);
  const mark = afterScheme.indexOf("?");
  const rest = mark < 0 ? afterScheme : afterScheme.slice(0, mark);
  const query = mark < 0 ? "" : afterScheme.slice(mark);
  if (!rest.startsWith("/")) {
    if (prefix) return { scheme, host: "", path: "", text: start + rest + query };
    if ((rest.split("/", 1)[0] as string).includes(":")) {
      throw new Error("first path segment in URL cannot contain colon");
    }
  }
  if (!rest.startsWith("//") || (!prefix && rest.startsWith("///"))) {
    return { scheme, host: "", path: decode(rest), text: start + reprint(rest, PATH) + query };
  }
  const slash = rest.indexOf("/", 2);
  const authority = rest.slice(2, slash < 0 ? undefined : slash);
  const path = slash < 0 ? "" : rest.slice(slash);
  const at = authority.lastIndexOf("@");
  const host = parseHost(authority.slice(at + 1), scheme === "http" || scheme === "https");
  const user = at < 0 ? "" : `${reprintUser(authority.slice(0, at))}@`;
  const userAndHost = user + encode(host, HOST);
  const slashes = userAndHost === "" && path === "" ? "" : "//";
  return { scheme, host, path: decode(path), text: start + slashes + userAndHost + reprint(path, PATH) + query };
}

function reprintUser(text: string): string {
  if (!/^[\w.~:!$&'()*+,;=%@-]*$/.test(text)) throw new Error("net/url: invalid userinfo");
  const colon = text.indexOf(":");
  const parts = colon < 0 ? [text] : [text.slice(0, colon), text.slice(colon + 1)];
  return parts.map((part) => encode(decode(part), USER)).join(":");
}

/**
 * Returns `host[:port]` decoded. Since Go 1.26, brackets must contain an IPv6 address, and HTTP hosts have at most one
 * colon.
 */
function parseHost(text: string, isHttp: boolean): string {
  const bracket = text.lastIndexOf("[");
  if (bracket > 0) throw new Error("invalid IP-literal");
  if (bracket < 0) {
    const colon = isHttp ? text.indexOf(":") : text.lastIndexOf(":");
    if (colon >= 0) checkPort(text.slice(colon));
    return decodeHost(text);
  }
  const end = text.lastIndexOf("]");
  if (end < 0) throw new Error("missing ']' in host");
  const port = text.slice(end + 1);
  if (port !== "") checkPort(port);
  const inside = text.slice(1, end);
  const zoneAt = inside.indexOf("%25");
  const address = decodeHost(zoneAt < 0 ? inside : inside.slice(0, zoneAt));
  const zone = zoneAt < 0 ? "" : decodeZone(inside.slice(zoneAt));
  if (!isIPv6(address) || zone === "%") throw new Error("invalid host");
  return `[${address}${zone}]${port}`;
}

function checkPort(text: string): void {
  if (!/^:[0-9]*$/.test(text)) throw new Error(`invalid port ${quote(text)} after host`);
}

/** Decodes a host, in which only non-ASCII bytes and the percent sign may be percent-encoded. */
function decodeHost(text: string): string {
  const refused = /%(?!25)[0-7][0-9A-Fa-f]/.exec(text);
  if (refused) throw invalidEscape(refused[0]);
  return decode(checkedHost(text));
}

/** Decodes the zone of an IPv6 address, in which blanks and characters allowed in hosts may be percent-encoded too. */
function decodeZone(text: string): string {
  for (const [encoded] of text.matchAll(/%[0-9A-Fa-f]{2}/g)) {
    const character = String.fromCharCode(Number.parseInt(encoded.slice(1), 16));
    if (encoded !== "%25" && character !== " " && !HOST.test(character)) throw invalidEscape(encoded);
  }
  return decode(checkedHost(text));
}

function checkedHost(text: string): string {
  for (const character of text) {
    if (character < "\x80" && character !== "%" && !HOST.test(character)) {
      throw new Error(`invalid character ${quote(character)} in host name`);
    }
  }
  return text;
}

function invalidEscape(text: string): Error {
  return new Error(`invalid URL escape ${quote(text)}`);
}

function decode(text: string): string {
  const broken = /%(?![0-9A-Fa-f]{2}).{0,2}/s.exec(text);
  if (broken) throw invalidEscape(broken[0]);
  try {
    return decodeURIComponent(text);
  } catch {
    throw new Error("invalid UTF-8 in URL");
  }
}

function encode(text: string, unescaped: Unescaped): string {
  let encoded = "";
  for (const character of text) {
    if (unescaped.test(character)) encoded += character;
    else for (const byte of Buffer.from(character)) encoded += `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  }
  return encoded;
}

/**
 * Returns a path or fragment unchanged if all its characters are allowed there, as Go does; otherwise re-encodes it.
 */
function reprint(text: string, unescaped: Unescaped): string {
  const decoded = decode(text);
  for (const character of text) {
    if (!unescaped.test(character) && !/[!'()*[\]%]/.test(character)) return encode(decoded, unescaped);
  }
  return text;
}

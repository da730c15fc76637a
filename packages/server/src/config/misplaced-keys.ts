/** Finds the flag that an unknown key of a config file stands for, and whether ignoring it would leave access open. */
import { type FlagSpec, flagsAndAliases } from "./flags.ts";
import type { FlagSet } from "./parse.ts";
import type { YamlNode } from "@etcd-ts/formats/yaml";

/** Returns the flags that a key may mean, the likeliest first. `path` has the enclosing keys, and then the key. */
export function flagsMeantBy(path: readonly string[]): FlagSpec[] {
  const steps = path.flatMap((step) => step.toLowerCase().split("."));
  const name = (steps.pop() ?? "").replace(/^(?:\s+|-+|etcd_)/, "").replaceAll("_", "-");
  const tlsName = name.replace(/^(peer-|client-)?(?:cert-)?allowed-/, "$1cert-allowed-");
  const isBelowPeer = steps.some((step) => step.includes("peer"));
  const prefixes = isBelowPeer ? ["peer-", "", "client-"] : ["", "client-", "peer-"];
  return prefixes.flatMap((prefix) => flagsAndAliases.filter((spec) => spec.name === prefix + tlsName));
}

/** Returns where a config file has this flag. */
export function placeOf({ name, fileKey = name }: FlagSpec): string {
  if (fileKey === null) return `--${name} cannot be set in a config file`;
  const sections = fileKey.split(".");
  const key = sections.pop();
  return sections.length > 0 ? `write ${key}, indented below ${sections.join(".")}` : `write ${key} at the top level`;
}

/** Returns the items of a list, or of a comma-separated text, in a form that can be compared. */
function itemsOf(value: unknown): string[] {
  const items = String(value).split(",");
  return items
    .map((item) => item.trim())
    .filter(Boolean)
    .sort();
}

function textOf({ value }: YamlNode): string {
  if (Array.isArray(value)) return value.map(textOf).join();
  return value === null || value instanceof Map ? "" : String(value);
}

/** Returns whether the flag with this value would restrict access beyond the settings in effect. */
export function wouldRestrict({ name }: FlagSpec, node: YamlNode, flags: FlagSet): boolean {
  const text = itemsOf(textOf(node)).join();
  if (text === "" || text === itemsOf(flags.get(name)).join()) return false;
  const isOff = /^(?:false|no|off|0)$/i.test(text);
  switch (name) {
    case "client-cert-auth":
    case "peer-client-cert-auth":
      // A CA file alone makes the port require certificates.
      return !isOff && !flags.bool(name) && flags.text(name.replace("client-cert-auth", "trusted-ca-file")) === "";
    case "trusted-ca-file":
    case "peer-trusted-ca-file":
    case "client-crl-file":
    case "peer-crl-file":
    case "client-cert-allowed-hostname":
    case "peer-cert-allowed-hostname":
    case "client-cert-allowed-cn":
    case "peer-cert-allowed-cn":
    case "cipher-suites":
      return true;
    case "cors":
    case "host-whitelist":
      return !itemsOf(text).includes("*");
    case "tls-min-version":
      return text === "TLS1.3";
    case "enable-grpc-gateway":
      return isOff && flags.bool(name);
    case "auth-token-ttl":
      return Number(text) > 0 && Number(text) < flags.number(name);
    case "listen-client-urls":
    case "listen-peer-urls":
      // The default is a port on loopback without TLS.
      return !flags.isSet(name) && !text.includes("http://");
    default:
      return false;
  }
}

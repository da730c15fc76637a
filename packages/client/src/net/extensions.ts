/** Reads the extensions of a certificate, and refuses what the parser of Go's crypto/x509 refuses. */
import { isUtf8 } from "node:buffer";
import { isIP } from "node:net";
import type { Certificate } from "./certificate.ts";
import { DerReader, type Element, Tag } from "./der.ts";

export const Oid = {
  keyUsage: "2.5.29.15",
  alternativeNames: "2.5.29.17",
  basicConstraints: "2.5.29.19",
  nameConstraints: "2.5.29.30",
  policies: "2.5.29.32",
  policyMappings: "2.5.29.33",
  policyConstraints: "2.5.29.36",
  extendedKeyUsage: "2.5.29.37",
  inhibitAnyPolicy: "2.5.29.54",
} as const;

/** The tags of the kinds of names that Go knows. */
export const NameTag = { email: 0x81, dns: 0x82, uri: 0x86, ip: 0x87 } as const;
const NAME_TAGS: readonly number[] = Object.values(NameTag);

function demand(holds: boolean, problem: string): void {
  if (!holds) throw new Error(problem);
}

/** Reads all remaining elements. */
function each<T>(list: DerReader | undefined, read: (list: DerReader) => T): T[] {
  const all: T[] = [];
  while (list?.tag !== undefined) all.push(read(list));
  return all;
}

const inside = (element: Element | undefined): DerReader | undefined => element && new DerReader(element.content);

/** Returns the value of an integer that is not negative; large ones are inexact. */
export function countOf(element: Element | undefined): number | undefined {
  if (!element) return undefined;
  const [first = 0x80, second = 0x80] = element.content;
  demand(first < 0x80 && (first > 0 || second >= 0x80) && element.content.length <= 8, "invalid integer");
  return element.content.reduce((sum, byte) => sum * 256 + byte, 0);
}

export function isTrue(element: Element | undefined): boolean {
  const value = element?.content.toString("hex") ?? "00";
  demand(value === "00" || value === "ff", "invalid boolean");
  return value === "ff";
}

/** Printable ASCII without empty labels. */
export const isDomain = (text: string): boolean => /^(?:[!-\-/-~]+(?:\.[!-\-/-~]+)*)?$/.test(text);

/** Returns the domain of an e-mail address; undefined if it is malformed. */
export function domainOfMailbox(text: string): string | undefined {
  const domain = /^(?:"[ !#-[\]-~]*"|[\w!#-'*+/=?^`{-~-]+(?:\.[\w!#-'*+/=?^`{-~-]+)*)@(.*)$/.exec(text)?.[1];
  return domain !== undefined && isDomain(domain) ? domain : undefined;
}

/** Returns the host of a URI without its port; empty if it has none. Throws where Go's url.Parse does. */
export function hostOfUri(text: string): string {
  const [, scheme, authority, path = ""] = /^([a-z][a-z\d+.-]*:)?(?:\/\/([^/?#]*))?([^?#]*)/i.exec(text) ?? [];
  const isOpaque = scheme !== undefined && authority === undefined && !path.startsWith("/");
  const escaped = `${authority ?? ""}${isOpaque ? "" : path}${/#.*/.exec(text)?.[0] ?? ""}`;
  const host = /^(?:[\w.:~!$&-,;=%@-]*@)?(\[[\da-f:.]+(?:%25[\w.~-]+)?\]|[\w.~!"$&-,;<=>-]*)(?::\d*)?$/i.exec(
    authority ?? "",
  )?.[1];
  const lacksScheme = scheme === undefined && /^[^/]*:/.test(path);
  const isValid = host !== undefined && isDomain(host) && !lacksScheme && !/%(?![\da-f]{2})/i.test(escaped);
  demand(isValid && /^[ -~]*$/.test(text), `cannot parse URI ${JSON.stringify(text)}`);
  return host ?? "";
}

export function alternativeNamesOf(certificate: Certificate): Element[] {
  const names = each(certificate.extension(Oid.alternativeNames)?.sequence(), (list) => list.next());
  return names.filter(({ tag }) => NAME_TAGS.includes(tag));
}

export function nameConstraintsOf(certificate: Certificate): Record<"permitted" | "excluded", Element[]> | undefined {
  const outer = certificate.extension(Oid.nameConstraints);
  if (!outer) return undefined;
  const fields = outer.sequence();
  const subtrees = (tag: number) => each(inside(fields.optional(tag)), (list) => list.sequence().next());
  const constraints = { permitted: subtrees(0xa0), excluded: subtrees(0xa1) };
  const isEmpty = constraints.permitted.length + constraints.excluded.length === 0;
  demand(fields.tag === undefined && outer.tag === undefined && !isEmpty, "invalid nameConstraints");
  return constraints;
}

export function basicConstraintsOf(certificate: Certificate) {
  const fields = certificate.extension(Oid.basicConstraints)?.sequence();
  return fields && { isCa: isTrue(fields.optional(Tag.boolean)), pathLength: countOf(fields.optional(Tag.integer)) };
}

export const extendedKeyUsagesOf = (certificate: Certificate): string[] =>
  each(certificate.extension(Oid.extendedKeyUsage)?.sequence(), (list) => list.oid());

export function policyFieldsOf(certificate: Certificate) {
  const constraints = certificate.extension(Oid.policyConstraints)?.sequence();
  return {
    policies: each(certificate.extension(Oid.policies)?.sequence(), (list) => list.sequence().oid()),
    mappings: each(certificate.extension(Oid.policyMappings)?.sequence(), (list) => {
      const pair = list.sequence();
      return { from: pair.oid(), to: pair.oid() };
    }),
    requireExplicit: countOf(constraints?.optional(0x80)),
    inhibitMapping: countOf(constraints?.optional(0x81)),
    inhibitAny: countOf(certificate.extension(Oid.inhibitAnyPolicy)?.next(Tag.integer)),
  };
}

function checkName({ tag, content }: Element): void {
  if (tag === NameTag.ip) demand(content.length === 4 || content.length === 16, "invalid IP address");
  else demand(isAscii(content), "a name in subjectAltName is not ASCII");
  if (tag === NameTag.uri) hostOfUri(content.toString("latin1"));
}

function isConstraint({ tag, content }: Element): boolean {
  const text = content.toString("latin1");
  if (tag === NameTag.ip) {
    const mask = [...content.subarray(content.length / 2)].map((byte) => byte.toString(2).padStart(8, "0")).join("");
    return (content.length === 8 || content.length === 32) && /^1*0*$/.test(mask);
  }
  if (tag === NameTag.email && text.includes("@")) return domainOfMailbox(text) !== undefined;
  return !NAME_TAGS.includes(tag) || (isDomain(text.replace(/^\.(?=.)/, "")) && !(tag === NameTag.uri && isIP(text)));
}

/** Throws if the extension is malformed. Returns whether it may be critical. */
function isUnderstood(certificate: Certificate, oid: string, value: DerReader): boolean {
  switch (oid) {
    case Oid.keyUsage: {
      const { content } = value.next(Tag.bits);
      const unused = content[0] ?? 8;
      demand(unused < 8 && ((content.at(-1) ?? 0) & (2 ** unused - 1)) === 0, "invalid keyUsage");
      return true;
    }
    case Oid.alternativeNames: {
      const names = alternativeNamesOf(certificate);
      for (const name of names) checkName(name);
      return names.length > 0;
    }
    case Oid.nameConstraints: {
      const all = Object.values(nameConstraintsOf(certificate) ?? {}).flat();
      demand(all.every(isConstraint), "invalid nameConstraints");
      return all.every(({ tag }) => NAME_TAGS.includes(tag));
    }
    case "2.5.29.31": // cRLDistributionPoints
      each(value.sequence(), (points) => inside(points.sequence().optional(0xa0))?.next(0xa0));
      return true;
    case "2.5.29.14": // subjectKeyIdentifier
      value.next(Tag.octets);
      return false;
    case "2.5.29.35": // authorityKeyIdentifier
      value.sequence().optional(0x80);
      return false;
    case "1.3.6.1.5.5.7.1.1": // authorityInfoAccess
      each(value.sequence(), (methods) => methods.sequence().oid());
      return false;
    default:
      return Object.values<string>(Oid).includes(oid);
  }
}

const isAscii = (bytes: Buffer): boolean => bytes.every((byte) => byte < 0x80);

/** By tag: UTF8String, NumericString, PrintableString, T61String, IA5String and BMPString. */
const STRING_TYPES: Readonly<Record<number, (bytes: Buffer) => boolean>> = {
  12: isUtf8,
  18: (bytes) => /^[\d ]*$/.test(bytes.toString("latin1")),
  19: (bytes) => /^[a-z\d &-/:=?]*$/i.test(bytes.toString("latin1")),
  20: () => true,
  22: isAscii,
  30: (bytes) =>
    bytes.length % 2 === 0 &&
    !/[\ud800-\udfff\ufdd0-\ufdef\ufffe\uffff]/.test(Buffer.from(bytes).swap16().toString("utf16le")),
};

/** Throws if Go cannot parse the certificate, or does not understand one of its critical extensions. */
export function checkWellFormed(certificate: Certificate): void {
  const { version, serial, extensions } = certificate;
  demand(version <= 3 && (version === 3 || extensions.size === 0), "invalid version");
  demand(serial.length > 0 && !/^(?:00[0-7]|ff[89a-f])/.test(serial.toString("hex")), "malformed serial number");
  for (const name of [certificate.subject, certificate.issuer]) {
    const sets = each(new DerReader(name), (list) => each(inside(list.next(0x31)), (set) => set.sequence()));
    for (const attribute of sets.flat()) {
      const type = attribute.oid();
      const { tag, content } = attribute.next();
      demand(STRING_TYPES[tag]?.(content) === true, `invalid string in the attribute ${type} of a name`);
    }
  }
  for (const [oid, { isCritical, value }] of extensions)
    demand(isUnderstood(certificate, oid, new DerReader(value)) || !isCritical, `unhandled critical extension ${oid}`);
  basicConstraintsOf(certificate);
  extendedKeyUsagesOf(certificate);
  const { policies } = policyFieldsOf(certificate);
  demand(new Set(policies).size === policies.length, "invalid certificate policies");
}

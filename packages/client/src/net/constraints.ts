/** What CAs demand of the certificates below them: names and policies (RFC 5280, section 6.1), as Go evaluates them. */
import { isIP } from "node:net";
import type { Certificate } from "./certificate.ts";
import type { Element } from "./der.ts";
import {
  alternativeNamesOf,
  domainOfMailbox,
  hostOfUri,
  isDomain,
  NameTag,
  nameConstraintsOf,
  policyFieldsOf,
} from "./extensions.ts";

type Name = Pick<Element, "tag" | "content">;

const textOf = ({ content }: Name): string => content.toString("latin1");

/** Returns the domain to which constraints apply; undefined if the name has none that can be checked. */
function domainOf(name: Name): string | undefined {
  if (name.tag === NameTag.email) return domainOfMailbox(textOf(name));
  if (name.tag === NameTag.dns) return isDomain(textOf(name)) ? textOf(name) : undefined;
  const host = hostOfUri(textOf(name));
  return host === "" || host.startsWith("[") || isIP(host) ? undefined : host;
}

/** With `isPartEnough`, a wildcard matches if one of the names that it stands for does. */
function matches(name: Name, constraint: Name, isPartEnough: boolean): boolean {
  if (name.tag === NameTag.ip) {
    const { length } = name.content;
    const range = constraint.content;
    const isInRange = (byte: number, i: number) => ((byte ^ range.readUInt8(i)) & range.readUInt8(length + i)) === 0;
    return range.length === 2 * length && name.content.every(isInRange);
  }
  const lowerDomain = (mailbox: Name) => textOf(mailbox).replace(/@[^@]*$/, (domain) => domain.toLowerCase());
  if (name.tag === NameTag.email && textOf(constraint).includes("@"))
    return lowerDomain(name) === lowerDomain(constraint);
  const domain = (domainOf(name) ?? "").toLowerCase();
  const base = textOf(constraint).toLowerCase();
  if (base === "" || domain === base || domain.endsWith(base.startsWith(".") ? base : `.${base}`)) return true;
  const parentOf = (text: string) => /\..*/.exec(text)?.[0];
  return isPartEnough && domain.startsWith("*") && parentOf(base) !== undefined && parentOf(domain) === parentOf(base);
}

/**
 * Returns the first name in a chain (leaf first) that a CA above it may not issue. `host` counts as a DNS name of the
 * leaf.
 */
export function forbiddenName(chain: readonly Certificate[], host: string | undefined): string | undefined {
  const names: Name[] = host === undefined ? [] : [{ tag: NameTag.dns, content: Buffer.from(host) }];
  for (const certificate of chain) {
    const constraints = nameConstraintsOf(certificate);
    for (const name of constraints && certificate !== chain[0] ? names : []) {
      const ofKind = (list: readonly Name[] = []) => list.filter(({ tag }) => tag === name.tag);
      const permitted = ofKind(constraints?.permitted);
      if (
        (name.tag !== NameTag.ip && domainOf(name) === undefined) ||
        (permitted.length > 0 && !permitted.some((constraint) => matches(name, constraint, false))) ||
        ofKind(constraints?.excluded).some((constraint) => matches(name, constraint, true))
      )
        return name.tag === NameTag.ip ? name.content.join(".") : textOf(name);
    }
    names.push(...alternativeNamesOf(certificate));
  }
  return undefined;
}

const ANY_POLICY = "2.5.29.32.0";

/** Returns whether a chain (leaf first) has a policy throughout, if one of its certificates demands that. */
export function hasValidPolicy(chain: readonly Certificate[]): boolean {
  let [explicit, mapping, any] = [chain.length, chain.length, chain.length];
  /** The policies with which the next certificate can continue the chain. */
  let expected = new Set([ANY_POLICY]);
  for (const certificate of chain.slice(0, -1).reverse()) {
    const { policies, mappings, requireExplicit, inhibitMapping, inhibitAny } = policyFieldsOf(certificate);
    const isLeaf = certificate === chain[0];
    const isSelfIssued = !isLeaf && certificate.subject.equals(certificate.issuer);
    const valid = new Set([
      ...policies.filter((policy) => policy !== ANY_POLICY && (expected.has(policy) || expected.has(ANY_POLICY))),
      ...(policies.includes(ANY_POLICY) && (any > 0 || isSelfIssued) ? expected : []),
    ]);
    if (isLeaf) return valid.size > 0 || (explicit > 1 && requireExplicit !== 0);
    if (mappings.some(({ from, to }) => from === ANY_POLICY || to === ANY_POLICY)) return false;
    const mapped = mapping > 0 ? mappings.filter(({ from }) => valid.has(from) || valid.has(ANY_POLICY)) : [];
    for (const { from } of mappings) valid.delete(from);
    expected = new Set([...valid, ...mapped.map(({ to }) => to)]);
    const next = (count: number, limit = count) => Math.min(isSelfIssued ? count : count - 1, limit);
    [explicit, mapping, any] = [next(explicit, requireExplicit), next(mapping, inhibitMapping), next(any, inhibitAny)];
  }
  return true;
}

/** Certificate chains, written field by field, and whether Go's crypto/x509 accepts them. */
import { constants, generateKeyPairSync, type KeyObject, sign } from "node:crypto";

const hex = (text: string): Buffer => Buffer.from(text, "hex");
function der(tag: number, ...parts: (Buffer | string)[]): Buffer {
  const body = Buffer.concat(parts.map((part) => Buffer.from(part)));
  const size = body.length;
  const length = size < 128 ? [size] : size < 256 ? [0x81, size] : [0x82, size >> 8, size & 255];
  return Buffer.concat([Buffer.of(tag, ...length), body]);
}
const seq = (...parts: Buffer[]): Buffer => der(0x30, ...parts);
const integer = (value: number): Buffer => der(2, Buffer.of(value));
function oid(text: string): Buffer {
  const [a = 0, b = 0, ...rest] = text.split(".").map(Number);
  const digits = (n: number, more: number): number[] => [...(n > 127 ? digits(n >> 7, 128) : []), (n & 127) | more];
  return der(6, Buffer.of(40 * a + b, ...rest.flatMap((n) => digits(n, 0))));
}
const TRUE = hex("0101ff");
const NONE = Buffer.alloc(0);
const named = (text: string | Buffer, tag = 12): Buffer => seq(der(0x31, seq(oid("2.5.4.3"), der(tag, text))));
const extension = (id: string, value: Buffer, isCritical = false): Buffer =>
  seq(oid(id), isCritical ? TRUE : NONE, der(4, value));

const CA = extension("2.5.29.19", seq(TRUE), true);
const dns = (text: string) => der(0x82, text);
const email = (text: string) => der(0x81, text);
const uri = (text: string) => der(0x86, text);
const ip = (bytes: string) => der(0x87, hex(bytes));
const names = (...all: Buffer[]) => extension("2.5.29.17", seq(...all));
const limits = (tag: number, ...all: Buffer[]) =>
  extension("2.5.29.30", seq(der(tag, ...all.map((one) => seq(one)))), true);
const permits = (...all: Buffer[]) => limits(0xa0, ...all);
const excludes = (...all: Buffer[]) => limits(0xa1, ...all);
const policies = (...ids: string[]) => extension("2.5.29.32", seq(...ids.map((id) => seq(oid(id)))));
const REQUIRES_POLICY = extension("2.5.29.36", seq(der(0x80, Buffer.of(0))), true);
const maps = (from: string, to: string) => extension("2.5.29.33", seq(seq(oid(from), oid(to))), true);
const ANY_POLICY = "2.5.29.32.0";

type Keys = { publicKey: KeyObject; privateKey: KeyObject };
const curve = (namedCurve: string): Keys => generateKeyPairSync("ec", { namedCurve });
export const rsa = (modulusLength: number): Keys => generateKeyPairSync("rsa", { modulusLength });

interface Shape {
  readonly keys?: Keys;
  readonly subject?: Buffer;
  readonly issuer?: Buffer;
  readonly extensions?: readonly Buffer[];
  readonly hash?: "sha1" | "sha224" | "sha256";
  readonly saltLength?: number;
  readonly serial?: Buffer;
  readonly version?: number;
  readonly days?: number;
  readonly ageDays?: number;
}

interface Issued {
  readonly pem: string;
  readonly keys: Keys;
  readonly subject: Buffer;
}

function algorithmOf({ privateKey }: Keys, { hash = "sha256", saltLength }: Shape): Buffer {
  if (privateKey.asymmetricKeyType === "ec")
    return seq(oid(`1.2.840.10045.4.${{ sha1: "1", sha224: "3.1", sha256: "3.2" }[hash]}`));
  if (saltLength === undefined) return seq(oid("1.2.840.113549.1.1.11"), der(5));
  const sha256 = seq(oid("2.16.840.1.101.3.4.2.1"), der(5));
  const mask = seq(oid("1.2.840.113549.1.1.8"), sha256);
  return seq(oid("1.2.840.113549.1.1.10"), seq(der(0xa0, sha256), der(0xa1, mask), der(0xa2, integer(saltLength))));
}

let count = 0;
function issue(by: Issued | undefined, shape: Shape): Issued {
  const { keys = curve("P-256"), subject = named(`name ${++count}`), extensions = [], version = 3, saltLength } = shape;
  const signer = by?.keys ?? keys;
  const algorithm = algorithmOf(signer, shape);
  const day = (days: number) =>
    der(0x17, new Date(Date.now() + days * 86_400_000).toISOString().replace(/^20|[-:T]|\.\d+/g, ""));
  const body = seq(
    version === 1 ? NONE : der(0xa0, integer(version - 1)),
    shape.serial ?? integer(1),
    algorithm,
    shape.issuer ?? by?.subject ?? subject,
    seq(day(-(shape.ageDays ?? 2)), day(shape.days ?? 2)),
    subject,
    keys.publicKey.export({ type: "spki", format: "der" }),
    extensions.length > 0 ? der(0xa3, seq(...extensions)) : NONE,
  );
  const padding = saltLength === undefined ? {} : { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength };
  const signature = sign(shape.hash ?? "sha256", body, { key: signer.privateKey, ...padding });
  const text = seq(body, algorithm, der(3, Buffer.of(0), signature))
    .toString("base64")
    .replace(/.{1,64}/g, "$&\n");
  return { pem: `-----BEGIN CERTIFICATE-----\n${text}-----END CERTIFICATE-----\n`, keys, subject };
}

export interface Chain {
  readonly ca: string;
  /** The leaf, which is for `localhost`, and the intermediates. */
  readonly cert: string;
  readonly key: string;
}

const LOCAL = dns("localhost");

/** Builds a root, an intermediate and a leaf. The arrays are further extensions of the last two. */
function chain(
  middle: readonly Buffer[] = [],
  leaf = [names(LOCAL)],
  shapes: Partial<Record<"root" | "middle" | "leaf", Shape>> = {},
): Chain {
  const root = issue(undefined, { extensions: [CA], ...shapes.root });
  const intermediate = issue(root, { extensions: [CA, ...middle], ...shapes.middle });
  const own = issue(intermediate, { extensions: leaf, ...shapes.leaf });
  const key = own.keys.privateKey.export({ type: "pkcs8", format: "pem" }).toString();
  return { ca: root.pem, cert: own.pem + intermediate.pem, key };
}

export const shaped = (shapes: Parameters<typeof chain>[2]) => chain([], undefined, shapes);
const withLeaf = (...extensions: Buffer[]) => chain([], [names(LOCAL), ...extensions]);
const limited = (constraint: Buffer, ...more: Buffer[]) => chain([constraint], [names(LOCAL, ...more)]);
const withPolicy = (middle: Buffer[], ...ids: string[]) =>
  chain([REQUIRES_POLICY, ...middle], [names(LOCAL), policies(...ids)]);
const ordinary = chain();

/** In order: a chain may lack what an earlier one has presented. */
export const chains: readonly (readonly [what: string, isAccepted: boolean, chain: Chain])[] = [
  ["ordinary", true, ordinary],
  ["the same without its intermediate", false, { ...ordinary, cert: ordinary.cert.split(/(?=-----BEGIN)/)[0] ?? "" }],
  ["an expired intermediate", false, shaped({ middle: { days: -1 } })],
  ["a root of version 1", true, shaped({ root: { version: 1, extensions: [] } })],
  ["a root without CA:TRUE", false, shaped({ root: { extensions: [extension("2.5.29.15", hex("03020106"))] } })],
  [
    "a root that allows no intermediate",
    false,
    shaped({ root: { extensions: [extension("2.5.29.19", seq(TRUE, integer(0)))] } }),
  ],
  [
    "an issuer in another string type",
    false,
    shaped({ middle: { subject: named("a") }, leaf: { issuer: named("a", 19) } }),
  ],
  ["a CA on P-192", false, shaped({ middle: { keys: curve("P-192") } })],
  ["a CA on P-224", true, shaped({ middle: { keys: curve("P-224") } })],
  ["a CA on secp256k1", false, shaped({ middle: { keys: curve("secp256k1") } })],
  [
    "a CA with explicit curve parameters",
    false,
    shaped({ middle: { keys: generateKeyPairSync("ec", { namedCurve: "P-256", paramEncoding: "explicit" }) } }),
  ],
  ["a CA with RSA-1024", true, shaped({ middle: { keys: rsa(1024) } })],
  ["RSA-PSS", true, shaped({ middle: { keys: rsa(1024) }, leaf: { saltLength: 32 } })],
  ["RSA-PSS with a longer salt", false, shaped({ middle: { keys: rsa(1024) }, leaf: { saltLength: 64 } })],
  ["SHA-1", false, shaped({ leaf: { hash: "sha1" } })],
  ["SHA-224", false, shaped({ leaf: { hash: "sha224" } })],
  ["an underscore in a PrintableString", false, shaped({ leaf: { subject: named("a_b", 19) } })],
  ["a UniversalString", false, shaped({ leaf: { subject: named(hex("00000061"), 28) } })],
  ["anyExtendedKeyUsage", true, withLeaf(extension("2.5.29.37", seq(oid("2.5.29.37.0"))))],
  ["a CA only for code signing", false, chain([extension("2.5.29.37", seq(oid("1.3.6.1.5.5.7.3.3")))])],
  ["a critical nsCertType", false, withLeaf(extension("2.16.840.1.113730.1.1", hex("030206c0"), true))],
  ["a critical authorityInfoAccess", false, withLeaf(extension("1.3.6.1.5.5.7.1.1", seq(), true))],
  ["a policy twice", false, withLeaf(policies("1.2.3", "1.2.3"))],
  ["a name that is not ASCII", false, chain([], [names(LOCAL, dns("bücher.example"))])],
  ["an address of five bytes", false, chain([], [names(LOCAL, ip("7f00000100"))])],
  ["a SPIFFE ID", true, chain([], [names(LOCAL, uri("spiffe://example.org/ns/a%20b"), uri("urn:uuid:1"))])],
  ["a URI with an IPv6 zone", true, chain([], [names(LOCAL, uri("https://[fe80::1%25eth0]:2379/"))])],
  ["a CA with an empty keyUsage", true, chain([extension("2.5.29.15", hex("030100"))])],
  ["a URI with a bad escape", false, chain([], [names(LOCAL, uri("spiffe://example.org/%zz"))])],
  ["a URI with an empty label", false, chain([], [names(LOCAL, uri("spiffe://example..org/a"))])],
  ["permitted names", true, limited(permits(LOCAL, dns(".Example.org")), dns("*.a.example.ORG"), ip("7f000001"))],
  [
    "a name that only ends like a permitted one",
    false,
    limited(permits(LOCAL, dns("example.org")), dns("badexample.org")),
  ],
  ["a wildcard that covers an excluded name", false, limited(excludes(dns("db.example.org")), dns("*.example.org"))],
  ["an excluded name with a final dot", false, limited(excludes(dns("db.example.org")), dns("db.example.org."))],
  ["a permitted address", true, limited(permits(ip("7f000000ff000000")), ip("7f000001"))],
  ["an address of the other family", false, limited(permits(ip("7f000000ff000000")), ip(`${"00".repeat(15)}01`))],
  ["a range with holes", false, limited(permits(ip("7f000000ff00ff00")), ip("7f000001"))],
  ["a permitted mailbox", true, limited(permits(email("a@example.org")), email("a@EXAMPLE.org"))],
  ["a mailbox below an excluded domain", false, limited(excludes(email("example.org")), email("a@b.example.org"))],
  ["a permitted URI", true, limited(permits(uri("example.org")), uri("spiffe://example.org:1/a"))],
  ["a URI without a host below any constraint", false, limited(permits(LOCAL), uri("urn:uuid:1"))],
  ["a critical constraint on directory names", false, limited(excludes(der(0xa4, named("other"))))],
  [
    "an intermediate's name that the root excludes",
    false,
    chain([names(dns("a.org"))], undefined, { root: { extensions: [CA, excludes(dns("a.org"))] } }),
  ],
  ["no policy, although one is required", false, chain([REQUIRES_POLICY])],
  ["the required policy", true, withPolicy([policies("1.2.3")], "1.2.3")],
  ["another policy than the required one", false, withPolicy([policies("1.2.3")], "1.2.4")],
  ["a policy below anyPolicy", true, withPolicy([policies(ANY_POLICY)], "1.2.4")],
  ["a mapped policy", true, withPolicy([policies("1.2.3"), maps("1.2.3", "1.2.4")], "1.2.4")],
  ["a policy that was mapped away", false, withPolicy([policies("1.2.3"), maps("1.2.3", "1.2.4")], "1.2.3")],
  [
    "an inhibited anyPolicy",
    false,
    withPolicy([policies("1.2.3"), extension("2.5.29.54", integer(0), true)], ANY_POLICY),
  ],
];

const onlyCommonName = (...middle: Buffer[]) => chain(middle, [], { leaf: { subject: named("localhost") } });

/** Chains whose names matter. Go refuses each of them for `localhost`; etcd-ts accepts those marked so. */
export const serverChains: typeof chains = [
  ["only a common name", true, onlyCommonName()],
  ["a common name that is permitted", true, onlyCommonName(permits(LOCAL))],
  ["a common name that is not permitted", false, onlyCommonName(permits(dns("example.org")))],
  ["a common name that is excluded", false, onlyCommonName(excludes(LOCAL))],
  [
    "a common name beside another DNS name",
    false,
    chain([], [names(dns("a"))], { leaf: { subject: named("localhost") } }),
  ],
  ["a name with a final dot", false, chain([], [names(dns("localhost."))])],
];

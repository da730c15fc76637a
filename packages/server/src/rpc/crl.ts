/**
 * Reads certificate revocation lists in PEM or DER (RFC 5280, section 5). Like etcd, it trusts the file and does not
 * verify a list's signature. `X509Crl` of `@peculiar/x509` takes about 80 times as long, which would delay other
 * clients if a list has 1,000 entries.
 */
import {
  type Certificate,
  DerReader,
  derBlocks,
  describeContent,
  fileError,
  pemBlocks,
  Tag,
  type TlsFile,
} from "@etcd-ts/client/net";

interface RevocationList {
  readonly issuer: string;
  readonly serials: ReadonlySet<string>;
}

const isTime = (tag: number | undefined) => tag === Tag.utcTime || tag === Tag.time;

/** Returns a serial number as lower-case hex without leading zeros. */
const plainHex = (serial: Buffer): string => serial.toString("hex").replace(/^0+(?=.)/, "");

/** Returns the values of a name, without the string types, in which a CA's lists and certificates may differ. */
function nameText(name: Buffer): string {
  const values: string[] = [];
  for (const sets = new DerReader(name); sets.tag !== undefined;) {
    const attribute = new DerReader(sets.next().content).sequence();
    values.push(`${attribute.oid()}=${attribute.next().content.toString("latin1")}`);
  }
  return values.join().toLowerCase();
}

function parseList(der: Buffer): RevocationList {
  const fields = new DerReader(der).sequence().sequence();
  fields.optional(Tag.integer); // version
  fields.next(); // signature algorithm
  const issuer = nameText(fields.next(Tag.sequence).content);
  if (!isTime(fields.next().tag)) throw new Error("asn1: structure error: a time is missing");
  if (isTime(fields.tag)) fields.next(); // next update
  const serials = new Set<string>();
  for (const entries = fields.tag === Tag.sequence ? fields.sequence() : undefined; entries?.tag !== undefined;) {
    serials.add(plainHex(entries.sequence().next(Tag.integer).content));
  }
  return { issuer, serials };
}

/** All lists of one file. */
export class Revocations {
  readonly #lists: readonly RevocationList[];

  /** Throws if the file holds no list, or a damaged one. */
  constructor(file: TlsFile) {
    const blocks = derBlocks(file.bytes) ?? pemBlocks(file);
    const lists = blocks.filter(({ type }) => type.endsWith("CRL"));
    if (lists.length === 0) throw fileError("x509: found no CRL", file, blocks[0]?.line, describeContent(file, blocks));
    this.#lists = lists.map(({ der, line }) => {
      try {
        return parseList(der);
      } catch (error) {
        throw fileError("x509: malformed crl", file, line, (error as Error).message);
      }
    });
  }

  /**
   * Returns the serial number of a revoked certificate in the chain, if there is one. A list applies to the certificates
   * of its issuer. The first, which is the only one that etcd reads, also applies to every leaf, as it does there.
   */
  revokedIn(chain: readonly Pick<Certificate, "serial" | "issuer">[]): string | undefined {
    for (const [depth, { serial, issuer }] of chain.entries()) {
      const hex = plainHex(serial);
      const applies = (list: RevocationList, i: number) => (i === 0 && depth === 0) || list.issuer === nameText(issuer);
      if (this.#lists.some((list, i) => list.serials.has(hex) && applies(list, i))) return hex;
    }
    return undefined;
  }
}

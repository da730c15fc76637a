/** The fields of a certificate that decide whether a chain is valid (RFC 5280, section 4). */
import { X509Certificate } from "node:crypto";
import { DerReader, Tag } from "./der.ts";
import { countOf, isTrue } from "./extensions.ts";

export interface Extension {
  readonly isCritical: boolean;
  readonly value: Buffer;
}

export class Certificate {
  readonly der: Buffer;
  /** 1 to 3. */
  readonly version: number;
  /** The content of the DER integer. */
  readonly serial: Buffer;
  /** The contents of the DER sequences. */
  readonly signatureAlgorithm: Buffer;
  readonly issuer: Buffer;
  readonly subject: Buffer;
  /** @internal */
  readonly publicKey: Buffer;
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
  /** By object identifier. */
  readonly extensions: ReadonlyMap<string, Extension>;
  #x509: X509Certificate | undefined;

  /** Throws if the certificate is malformed. */
  constructor(der: Buffer) {
    const outer = new DerReader(der);
    const fields = outer.sequence().sequence();
    if (outer.tag !== undefined) throw new Error("x509: trailing data");
    this.der = der;
    const version = fields.optional(0xa0);
    this.version = (countOf(version && new DerReader(version.content).next(Tag.integer)) ?? 0) + 1;
    this.serial = fields.next(Tag.integer).content;
    this.signatureAlgorithm = fields.next(Tag.sequence).content;
    this.issuer = fields.next(Tag.sequence).content;
    const validity = fields.sequence();
    this.notBeforeMs = readTime(validity);
    this.notAfterMs = readTime(validity);
    this.subject = fields.next(Tag.sequence).content;
    this.publicKey = fields.next(Tag.sequence).content;
    fields.optional(0x81); // unique IDs
    fields.optional(0x82);
    this.extensions = readExtensions(fields.optional(0xa3)?.content);
    if (fields.tag !== undefined) throw new Error("x509: trailing data");
  }

  /** For the key and the signature. */
  get x509(): X509Certificate {
    this.#x509 ??= new X509Certificate(this.der);
    return this.#x509;
  }

  /** Returns a reader of an extension's value; undefined if the certificate lacks it. */
  extension(oid: string): DerReader | undefined {
    const value = this.extensions.get(oid)?.value;
    return value && new DerReader(value);
  }
}

function readTime(reader: DerReader): number {
  const { tag, content } = reader.next();
  const text = content.toString("latin1");
  const century = tag !== Tag.utcTime ? "" : text < "5" ? "20" : "19";
  const form = /^(\d{4})(\d\d)(\d\d)(\d\d)(\d\d)(\d\d)Z$/;
  const ms = form.test(century + text) ? Date.parse((century + text).replace(form, "$1-$2-$3T$4:$5:$6Z")) : Number.NaN;
  // Date.parse() takes the 30th of February for a day in March.
  if (new Date(ms).getUTCDate() !== Number((century + text).substring(6, 8))) throw new Error("x509: malformed time");
  return ms;
}

function readExtensions(bytes: Buffer | undefined): Map<string, Extension> {
  const extensions = new Map<string, Extension>();
  for (const list = bytes && new DerReader(bytes).sequence(); list?.tag !== undefined;) {
    const fields = list.sequence();
    const oid = fields.oid();
    if (extensions.has(oid)) throw new Error(`x509: certificate contains duplicate extension ${oid}`);
    const isCritical = isTrue(fields.optional(Tag.boolean));
    extensions.set(oid, { isCritical, value: fields.next(Tag.octets).content });
  }
  return extensions;
}

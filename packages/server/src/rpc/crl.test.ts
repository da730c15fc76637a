import { Certificate, pemBlocks } from "@etcd-ts/client/net";
import { expect, test } from "vitest";
import { CA, type Issued, issue, revocationList } from "../../../client/src/net/testing/pki.ts";
import { Revocations } from "./crl.ts";

const [one, two] = [await issue("one", { extensions: CA }), await issue("two", { extensions: CA })];
const lists = (await revocationList(one, "0abc")) + (await revocationList(two, "0def"));
const file = (content: string | Buffer) => ({ name: "crl", bytes: Buffer.from(content) });
const dersOf = (content: string | Buffer) => pemBlocks(file(content)).map(({ der }) => der);
const chainOf = async (by: Issued, serialNumber: string) =>
  dersOf((await issue("leaf", { by, serialNumber })).cert).map((der) => new Certificate(der));

test.each([
  ["PEM", lists],
  ["DER", Buffer.concat(dersOf(lists))],
  ["UTF-16 with CRLF", Buffer.from(`\ufeff${lists.replaceAll("\n", "\r\n")}`, "utf16le")],
  ["PEM after a certificate", one.cert + lists],
])("every list of a file in %s counts", async (_, content) => {
  const revocations = new Revocations(file(content));
  expect(revocations.revokedIn(await chainOf(one, "0abc"))).toBe("abc");
  expect(revocations.revokedIn(await chainOf(two, "0def"))).toBe("def");
  expect(revocations.revokedIn(await chainOf(two, "0abd"))).toBeUndefined();
});

test("only the first list applies to leaves of other issuers, as in etcd", async () => {
  const revocations = new Revocations(file(lists));
  expect(revocations.revokedIn(await chainOf(two, "0abc"))).toBe("abc");
  expect(revocations.revokedIn(await chainOf(one, "0def"))).toBeUndefined();
});

test("a file that is cut off or holds no list is refused by name", () => {
  const [der = Buffer.alloc(0)] = dersOf(lists);
  for (let length = 0; length < der.length; length++) {
    expect(() => new Revocations(file(der.subarray(0, length)))).toThrow(/^x509: found no CRL \(crl: /);
  }
  expect(() => new Revocations(file(lists.slice(0, -40)))).toThrow(
    /\(crl, line \d+: BEGIN X509 CRL has no matching END/,
  );
  expect(() => new Revocations(file(one.cert))).toThrow("x509: found no CRL (crl, line 1: it holds CERTIFICATE)");
});

import { createPrivateKey, X509Certificate } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test, vi } from "vitest";
import { parseAuthorities } from "./credentials.ts";
import { followTlsFiles } from "./index.ts";
import { toPem } from "./pem.ts";
import { bundle, CA, issue } from "./testing/pki.ts";

const folder = mkdtempSync(join(tmpdir(), "pem-"));
afterAll(() => rmSync(folder, { recursive: true }));
const paths = { caFile: join(folder, "ca"), certFile: join(folder, "cert"), keyFile: join(folder, "key") };

const root = await issue("root", { extensions: CA });
const mid = await issue("mid", { by: root, extensions: CA });
const leaf = await issue("leaf", { by: mid });
const clean = { ca: bundle(root, mid), cert: bundle(leaf, mid), key: leaf.key };
type Contents = Partial<Record<keyof typeof clean, string | Buffer>>;

test("OpenSSL's TRUSTED CERTIFICATE counts as a CA, unless its settings restrict it", () => {
  const trusted = (settings: string): string =>
    toPem({
      type: "TRUSTED CERTIFICATE",
      der: Buffer.concat([new X509Certificate(root.cert).raw, Buffer.from(settings, "hex")]),
    });
  const read = (settings: string) => parseAuthorities({ name: "ca", bytes: Buffer.from(trusted(settings)) }).toString();
  const serverAuth = "0a06082b06010505070301";
  for (const settings of ["", `300c30${serverAuth}`]) expect(read(settings).trim()).toBe(root.cert.toString().trim());
  expect(() => read(`300ca0${serverAuth}`)).toThrow("its trust settings restrict its use");
});

function write(change: Contents = {}) {
  const { ca, cert, key } = { ...clean, ...change };
  writeFileSync(paths.caFile, ca);
  writeFileSync(paths.certFile, cert);
  writeFileSync(paths.keyFile, key);
}

function read(change: Contents) {
  write(change);
  try {
    return followTlsFiles(paths)();
  } catch (error) {
    return (error as Error).message.replaceAll(`${folder}/`, "");
  }
}

const der = (text: string) => Buffer.concat(text.split(/-----.*/).map((part) => Buffer.from(part, "base64")));

test.each<[string, (text: string) => string | Buffer]>([
  ["CRLF", (text) => text.replaceAll("\n", "\r\n")],
  ["CR", (text) => text.replaceAll("\n", "\r")],
  ["a byte order mark before each block", (text) => text.replaceAll("-----BEGIN", "\ufeff-----BEGIN")],
  ["UTF-16", (text) => Buffer.from(`\ufeff${text}`, "utf16le")],
  ["blank lines", (text) => text.replaceAll("\n", "\n\n")],
  ["indentation and trailing blanks", (text) => text.replace(/.+/g, "    $& \t")],
  ["one line", (text) => text.replaceAll("\n", " ")],
  ["a JSON string", (text) => JSON.stringify(text)],
  ["no line end between or after the blocks", (text) => text.replace(/(END .*)\n/g, "$1")],
  ["a comment in Windows-1252", (text) => Buffer.from(`friendlyName: Zürich\n${text}`, "latin1")],
  ["a block that is commented out", (text) => text.replace(/.+/g, "# $&") + text],
  ["a block whose first line is commented out", (text) => `#${root.cert}${text}`],
  ["other blocks", (text) => `-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n${text}`],
])("files with %s give the clean result", (_, change) => {
  expect(read({ ca: change(`${clean.ca}`), cert: change(`${clean.cert}`), key: change(`${clean.key}`) })).toEqual(
    clean,
  );
});

test.each(["ca", "cert", "key"] as const)("a %s file in UTF-16 without a byte order mark is refused", (name) => {
  const files = { ca: `${clean.ca}`, cert: `${clean.cert}`, key: `${clean.key}` };
  expect(read({ ...files, [name]: Buffer.from(files[name], "utf16le") })).toContain("save it as UTF-8");
});

test("certificate and key may share a file, and the key may have any format", () => {
  const both = `${createPrivateKey(leaf.key).export({ type: "sec1", format: "pem" })}${clean.cert}`;
  expect(read({ cert: both, key: both })).toEqual(clean);
});

const secondLine = root.cert.toString().split("\n").length;
const encrypted = (type: "pkcs8" | "sec1") =>
  createPrivateKey(leaf.key).export({ type, format: "pem", cipher: "aes-128-cbc", passphrase: "secret" });

test.each<[Contents, string]>([
  [{ ca: "" }, "tls: found no CA certificate (ca: the file is empty)"],
  [{ ca: clean.ca.subarray(0, -40) }, `(ca, line ${secondLine}: BEGIN CERTIFICATE has no matching END line`],
  [{ ca: `${root.cert}${`${mid.cert}`.replace(/\n.*/, "")}` }, `x509: malformed certificate (ca, line ${secondLine}:`],
  [{ ca: `${root.cert}`.replace(/(\n.*\n)/, "$1> ") }, "(ca, line 3: the character U+003E does not belong"],
  [{ ca: clean.ca.toString("base64") }, "(ca: it is PEM encoded once more in base64"],
  [{ ca: "<html>Not found</html>" }, "(ca: it is HTML or XML)"],
  [{ ca: der(`${root.cert}`).subarray(0, 99) }, "(ca: it is DER that is cut off"],
  [{ ca: Buffer.alloc(4 * 2 ** 20 + 1) }, "read ca: larger than the limit of 4 MiB"],
  [{ ca: der(`${root.cert}`) }, "(ca: it holds CERTIFICATE in DER; convert it with openssl x509 -inform der)"],
  [{ key: der(`${leaf.key}`) }, "(key: it holds PRIVATE KEY in DER; convert it with openssl pkey -inform der)"],
  [{ cert: Buffer.from("30050201033000", "hex") }, "(cert: it is a PKCS #12 archive"],
  [{ cert: `${leaf.cert}`.replaceAll("CERTIFICATE", "CERTIFICATE REQUEST") }, "(cert, line 1: it is a signing request"],
  [{ cert: leaf.key, key: leaf.cert }, "PEM inputs may have been switched (cert)"],
  [{ cert: bundle(root, leaf) }, `(cert, line ${secondLine}: the key's certificate must come first`],
  [{ key: mid.key, cert: leaf.cert }, "tls: private key does not match public key (cert, key)"],
  [{ key: encrypted("pkcs8") }, "(key, line 1: the key has a passphrase"],
  [{ key: encrypted("sec1") }, "(key, line 1: the key has a passphrase"],
])("an unusable file is named with its cause (%#)", (change, message) => {
  expect(read(change)).toContain(message);
});

test("followTlsFiles() sees changes, and keeps the last CAs while their file is unusable", () => {
  write();
  const onStaleCa = vi.fn();
  const current = followTlsFiles(paths, onStaleCa);
  expect(current().ca).toBe(current().ca);
  write({ ca: bundle(mid, root) });
  expect(current().ca).toEqual(bundle(mid, root));
  write({ ca: "" });
  expect([current().ca, current().ca]).toEqual([bundle(mid, root), bundle(mid, root)]);
  expect(onStaleCa).toHaveBeenCalledOnce();
  write({ key: "" });
  expect(current).toThrow("tls: failed to find any PEM data in key input");
  write();
  expect(current()).toEqual(clean);
});

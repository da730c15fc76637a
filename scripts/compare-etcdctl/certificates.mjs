// Generates the certificates that the scenarios use.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { importBundled } from "../bundled.mjs";

/** Writes the certificates and keys to a folder that is removed at exit. @returns its path */
export async function writeCertificates() {
  const { makeAuthority } = await importBundled("packages/client/src/testing/certificates.ts");
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "compare-certs-"));
  process.once("exit", () => fs.rmSync(folder, { recursive: true, force: true }));
  const ca = await makeAuthority("ca");
  const otherca = await makeAuthority("otherca");
  const pairs = {
    ca,
    otherca,
    server: await ca.issue("localhost", ["localhost", "127.0.0.1"]),
    client: await ca.issue("root"),
    alice: await ca.issue("alice"),
    stranger: await otherca.issue("stranger"),
  };
  for (const [name, { cert, key }] of Object.entries(pairs)) {
    fs.writeFileSync(path.join(folder, `${name}.crt`), cert);
    if (key) fs.writeFileSync(path.join(folder, `${name}.key`), key);
  }
  return folder;
}

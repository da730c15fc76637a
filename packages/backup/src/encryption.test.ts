import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { armor, Encrypter, generateIdentity, identityToRecipient } from "age-encryption";
import { afterAll, expect, it } from "vitest";
import { decryptingWith } from "./encryption.ts";

const folder = fs.mkdtempSync(path.join(os.tmpdir(), "age-keys-"));
afterAll(() => fs.rmSync(folder, { recursive: true }));
const identity = await generateIdentity();
const PLUGIN = "AGE-PLUGIN-YUBIKEY-1QQQQQQ";

async function open(content: string | Uint8Array) {
  fs.writeFileSync(path.join(folder, "key"), content);
  return decryptingWith(path.join(folder, "key"), [await identityToRecipient(identity)], "repository");
}

it("a private key with a passphrase gets the command that decrypts it", async () => {
  const encrypter = new Encrypter();
  encrypter.setPassphrase("passphrase");
  encrypter.setScryptWorkFactor(2);
  const sealed = await encrypter.encrypt(identity);
  for (const content of [sealed, armor.encode(sealed)])
    await expect(open(content)).rejects.toThrow("--identity <(age --decrypt");
});

it("a file without a usable private key is not called the wrong key", async () => {
  await expect(open("")).rejects.toThrow("has no private key");
  await expect(open(`${PLUGIN}\n`)).rejects.toThrow("has only keys of age plugins");
});

it("a plugin's line beside the right private key is skipped", async () => {
  expect(await open(`${PLUGIN}\n${identity}\n`)).toHaveProperty("stream");
});

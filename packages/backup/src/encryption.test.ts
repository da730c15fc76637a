import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { defectIn } from "@etcd-ts/cli";
import { armor, Encrypter, generateHybridIdentity, generateX25519Identity, identityToRecipient } from "age-encryption";
import { afterAll, expect, it } from "vitest";
import { decryptingWith, encryptingFor } from "./encryption.ts";
import { Repository } from "./repository.ts";

const folder = fs.mkdtempSync(path.join(os.tmpdir(), "age-keys-"));
afterAll(() => fs.rmSync(folder, { recursive: true }));
const identity = await generateX25519Identity();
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

const TOKEN = "age1tag1qvx9exs0j998at8trlr5cez550wyyz0yadc8paqg0tde6qpcfv3uszrh9xs";
const openFor = (name: string, recipients: string[]) =>
  Repository.openForWriting({ location: path.join(folder, name) }, { recipients, identityFile: "" });

it.each([TOKEN, "age1yubikey1qwt50d05nh5vutpdzmlg5wn80xq5negm4uj9ghv0snvdd3yysf5yw3rhl3t"])(
  "a new repository refuses a plugin's key as its only recipient: %s",
  async (recipient) => {
    await expect(openFor("refused", [recipient])).rejects.toThrow("needs an age plugin");
    expect(fs.existsSync(path.join(folder, "refused"))).toBe(false);
  },
);

it.each([
  ["is mistyped or cut off", () => openFor("short", ["age1..."])],
  ["is not a private age key", () => open(`${identity} # the key of the production cluster`)],
])("a key that %s is not reported as a bug", async (message, attempt) => {
  const error = (await attempt().catch((each: unknown) => each)) as Error;
  expect([error.message, defectIn(error)]).toEqual([expect.stringContaining(message), undefined]);
});

it("keys of age-keygen need no warning, and a token's key beside them gets one", async () => {
  const [plain, hybrid] = await Promise.all([identity, await generateHybridIdentity()].map(identityToRecipient));
  expect((await openFor("plain", [plain!])).recipientWarning).toBeUndefined();
  expect((await openFor("hybrid", [hybrid!])).recipientWarning).toBeUndefined();
  expect((await openFor("both", [plain!, TOKEN])).recipientWarning).toContain("the private key of another recipient");
});

it("each key opens what was encrypted for a classic and a post-quantum key together", async () => {
  const identities = [identity, await generateHybridIdentity()];
  const recipients = await Promise.all(identities.map(identityToRecipient));
  const sealed = await encryptingFor(recipients).bytes(Buffer.from("text"));
  for (const each of identities) {
    const file = path.join(folder, "key");
    fs.writeFileSync(file, each);
    const opened = await (await decryptingWith(file, recipients, "repository")).bytes(sealed);
    expect(Buffer.from(opened).toString()).toBe("text");
  }
});

it("an existing repository with only a token's key opens, with a warning", async () => {
  const made = await openFor("existing", []);
  await made.store.write("repository.json", made.encodeJson({ format: 1, recipients: [TOKEN] }));
  expect((await openFor("existing", [TOKEN])).recipientWarning).toContain("these tools can restore nothing");
});

it("a private key in place of its file's name is not repeated in the error", async () => {
  await expect(decryptingWith("AGE-SECRET-KEY-1ABC", [], "repository")).rejects.toThrow(
    /^--identity takes the name [^A]*$/,
  );
});

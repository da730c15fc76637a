import { randomBytes } from "node:crypto";
import { Encrypter, generateX25519Identity, identityToRecipient } from "age-encryption";
import { expect, test } from "vitest";
import { decryptNatively, nativeKey } from "./native-age.ts";

const identities = [await generateX25519Identity(), await generateX25519Identity(), await generateX25519Identity()];
const [first, second, stranger] = identities.map((each) => [nativeKey(each)!]);
const encrypter = new Encrypter();
for (const each of identities.slice(0, 2)) encrypter.addRecipient(await identityToRecipient(each));

test.each([0, 1, 65_535, 65_536, 65_537, 131_072, 200_000])(
  "decryptNatively() opens the library's encryption of %d bytes with the key of any recipient",
  async (length) => {
    const plain = randomBytes(length);
    const file = await encrypter.encrypt(plain);
    for (const keys of [first!, second!, [...stranger!, ...second!]]) {
      expect(decryptNatively(file, keys)?.equals(plain)).toBe(true);
    }
    expect(decryptNatively(file, stranger!)).toBeUndefined();
  },
);

test("decryptNatively() returns nothing for a file that is changed, cut off or extended", async () => {
  const file = Buffer.from(await encrypter.encrypt("secret"));
  for (let at = 0; at < file.length; at++) {
    const changed = Buffer.from(file);
    changed[at]! ^= 0x10;
    expect(decryptNatively(changed, first!), `byte ${at}`).toBeUndefined();
    expect(decryptNatively(file.subarray(0, at), first!)).toBeUndefined();
  }
  expect(decryptNatively(Buffer.concat([file, Buffer.of(0)]), first!)).toBeUndefined();
  const long = await encrypter.encrypt(Buffer.alloc(65_537));
  expect(decryptNatively(long.subarray(0, -17), first!)).toBeUndefined();
});

import { expect, it } from "vitest";
import { Encryption, type EncryptionKey, encrypt, PROVIDERS } from "./encryption.ts";
import { auditEncryption } from "./encryption-audit.ts";

const PLAIN = Buffer.from("k8s\0");
const IDENTITY = { label: "identity" };
const KMS = { label: "kms:v2:vault" };
const keyOf = (name: string, fill: number): EncryptionKey => ({
  label: `aesgcm:v1:${name}`,
  cipher: { provider: PROVIDERS["aesgcm"]!, secret: Buffer.alloc(32, fill) },
});
const OLD = keyOf("old", 1);

function stored(name: string, by: EncryptionKey) {
  const key = Buffer.from(`/registry/${name}`);
  return { key, value: by === KMS ? Buffer.from(`k8s:enc:${KMS.label}:data`) : encrypt(by, key, PLAIN) };
}

it.each([
  ["has its key", OLD, "secrets", [keyOf("new", 2), OLD], "readable"],
  ["lacks its key", OLD, "secrets", [keyOf("new", 2)], "missing key"],
  ["has another key of that name", OLD, "secrets", [keyOf("old", 2)], "wrong key"],
  ["has its key only for another resource", OLD, "configmaps", [OLD], "missing key"],
  ["lacks identity, and it is plain", IDENTITY, "secrets", [OLD], "missing key"],
  ["does not encrypt Secrets, and it is plain", IDENTITY, "configmaps", [OLD], "readable"],
  ["has its KMS", KMS, "*.*", [KMS], "unknown"],
  ["lacks its KMS", KMS, "secrets", [OLD], "missing key"],
])("auditEncryption() judges a Secret if the configuration %s", async (_, by, resource, keys, state) => {
  const encryption = new Encryption("file", [{ resources: [resource], keys }]);
  const groups = await auditEncryption(encryption, [stored("secrets/a/b", by)], "/registry");
  const unreadable = state.endsWith("key") ? ["/registry/secrets/a/b"] : [];
  expect(groups).toEqual([{ key: by.label, state, secrets: 1, otherObjects: 0, unreadable }]);
});

it("auditEncryption() counts other objects only if they are encrypted", async () => {
  const values = [stored("configmaps/a/b", OLD), stored("pods/a/b", IDENTITY)];
  expect(await auditEncryption(new Encryption(), values, "/registry")).toMatchObject([
    { key: OLD.label, state: "missing key", secrets: 0, otherObjects: 1 },
  ]);
});

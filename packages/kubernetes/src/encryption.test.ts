import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { defectIn } from "@etcd-ts/cli";
import { afterAll, expect, test } from "vitest";
import { encrypt } from "./encryption.ts";
import { readEncryptionConfig } from "./index.ts";

const folder = fs.mkdtempSync(path.join(os.tmpdir(), "encryption-"));
afterAll(() => fs.rmSync(folder, { recursive: true }));

function read(text: string | Buffer) {
  fs.writeFileSync(path.join(folder, "config"), text);
  return readEncryptionConfig(path.join(folder, "config"));
}

const secret = (fill: number, bytes = 32) => Buffer.alloc(bytes, fill).toString("base64");
const provider = (name: string, key: string, text: string) => `{${name}: {keys: [{name: ${key}, secret: ${text}}]}}`;
const config = (...rules: [resources: string, providers: string][]) =>
  `kind: EncryptionConfiguration\nresources:\n${rules.map(([a, b]) => `  - resources: [${a}]\n    providers: [${b}]\n`).join("")}`;

const KEY = Buffer.from("/registry/secrets/a/b");
const PLAIN = Buffer.from("k8s\0some object");

test.for(["aescbc", "aesgcm", "secretbox"])(
  "a value of %s opens with its key, and with no other of that name",
  async (name) => {
    const right = await read(config(["secrets", provider(name, "1.10", secret(1))]));
    const value = Buffer.from(encrypt(right.currentKey("secrets", ""), KEY, PLAIN));
    expect(value.toString()).toMatch(new RegExp(`^k8s:enc:${name}:v1:1.10:`));
    const wrong = await read(config(["secrets", provider(name, "1.10", secret(2))]));
    expect(() => wrong.decrypt(KEY, value)).toThrow("does not open it");
    const both = await read(config(["secrets", [2, 1].map((fill) => provider(name, "1.10", secret(fill))).join()]));
    expect(Buffer.from(both.decrypt(KEY, value))).toEqual(PLAIN);
    for (let length = 8; length < value.length; length++)
      expect(right.open(KEY, value.subarray(0, length))).toBeUndefined();
  },
);

test.for(["null", "~", ""])("identity set to '%s' counts only in an entry without another provider", async (none) => {
  const secretbox = `secretbox: {keys: [{name: a, secret: ${secret(1)}}]}`;
  const encryption = await read(
    config(["secrets", `{aescbc: ${none}, identity: ${none}, ${secretbox}}`], ["events", `{identity: ${none}}`]),
  );
  expect(["secrets", "events"].map((plural) => encryption.currentKey(plural, "").label)).toEqual([
    "secretbox:v1:a",
    "identity",
  ]);
});

test("the current key is the first of the first entry that names a resource", async () => {
  const encryption = await read(
    config(
      ["events", "{identity: {}}"],
      ["'*.apps', toys.example.com", provider("aesgcm", "a", secret(1, 16))],
      ["'*.'", "{kms: {apiVersion: v2, name: vault}}"],
      ["'*.*'", `${provider("aescbc", "b", secret(1))}, {identity: {}}`],
    ),
  );
  const resources = [
    ["events", ""],
    ["deployments", "apps"],
    ["toys", "example.com"],
    ["pods", ""],
    ["jobs", "batch"],
  ] as const;
  expect(resources.map(([plural, group]) => encryption.currentKey(plural, group).label).join(" ")).toBe(
    "identity aesgcm:v1:a aesgcm:v1:a kms:v2:vault aescbc:v1:b",
  );
  expect(() => encryption.decrypt(KEY, Buffer.from("k8s:enc:kms:v2:vault:x"))).toThrow(
    "only the API server can decrypt",
  );
});

test("a configuration may be saved as Windows does", async () => {
  const text = `\ufeff${config(["secrets", provider("aescbc", "a", secret(1))]).replaceAll("\n", "\r\n")}`;
  for (const bytes of [Buffer.from(text), Buffer.from(text, "utf16le")]) {
    expect((await read(bytes)).currentKey("secrets", "").label).toBe("aescbc:v1:a");
  }
});

test.for(["latin1", "utf16le"] as const)("a configuration in %s without a mark is refused", async (encoding) => {
  const text = config(["secrets", provider("aescbc", "clé", secret(1))]);
  await expect(read(Buffer.from(text, encoding))).rejects.toThrow("save it as UTF-8");
});

test.for([
  ["", "not an EncryptionConfiguration"],
  ["[".repeat(500_000), "deeper than the limit of 64 levels"],
  ["kind: Config", "not an EncryptionConfiguration"],
  ["kind: EncryptionConfiguration", "lists no resources"],
  [`secret: ${secret(1)}: [`, "line 1 is not valid YAML"],
  ["resources: [*.apps]", "A wildcard needs quotes"],
  [config(["secrets", ""]), "providers with keys"],
  [config(["secrets", provider("rot13", "a", secret(1))]), "none of aescbc"],
  [config(["secrets", provider("secretbox", "a", secret(1, 16))]), "secretbox:v1:a must be 32 bytes"],
])("a wrong configuration is refused without quoting it: %#", async ([text = "", message]) => {
  const error = (await read(text).catch((each: unknown) => each)) as Error;
  expect(error.message).toContain(message);
  expect(error.message).not.toContain("AQEB");
  expect(defectIn(error)).toBeUndefined();
});

import { createCipheriv } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { parse } from "yaml";
import { run, temporaryFolder, writeChanges } from "./testing/harness.ts";

const object = (kind: string, metadata = {}, rest = {}) =>
  JSON.stringify({ apiVersion: "v1", kind, metadata, ...rest });
const MAP = ["/registry/configmaps/shop/a", object("ConfigMap")] as const;

function snapshot(changes: Parameters<typeof writeChanges>[1]): string {
  const file = path.join(temporaryFolder(), "s.db");
  writeChanges(file, changes);
  return file;
}

it("snapshot restore warns if the revision of the data of Kubernetes goes back", async () => {
  const warns = async (value: string, ...flags: string[]) => {
    const dataDir = path.join(temporaryFolder(), "restored");
    const { code, err } = await run([
      "snapshot",
      "restore",
      snapshot([["/x/y", value]]),
      "--data-dir",
      dataDir,
      ...flags,
    ]);
    expect(code, err).toBe(0);
    return /Warning: .*--bump-revision \d+ --mark-compacted/.test(err);
  };
  const all = ["--all", "--initial-cluster=a=http://127.0.0.1:1"];
  const several = "--initial-cluster=default=http://localhost:2380,b=http://127.0.0.1:1";
  expect(await warns("k8s\0")).toBe(false);
  expect(await warns("k8s\0", several)).toBe(true);
  expect(await warns("k8s\0", several, "--dry-run")).toBe(true);
  expect(await warns("k8s\0", ...all, "--bump-revision=0")).toBe(true);
  expect(await warns("k8s\0", ...all)).toBe(false);
  expect(await warns("k8s\0", "--bump-revision=9", "--mark-compacted")).toBe(false);
  expect(await warns("other")).toBe(false);
});

it("a plain restore raises the revision only of Kubernetes data, and only in a cluster of one", async () => {
  const revisionAfter = async (words: readonly string[]): Promise<number> => {
    const dataDir = path.join(temporaryFolder(), "restored");
    const restored = await run([...words, `--data-dir=${dataDir}`]);
    expect(restored.code, restored.err).toBe(0);
    return JSON.parse((await run(["space", dataDir, "-w", "json"])).out).revision;
  };
  const restore = ["snapshot", "restore", snapshot([["/x/y", "k8s\0"]])];
  const several = "--initial-cluster=default=http://localhost:2380,b=http://127.0.0.1:1";
  expect(await revisionAfter(restore)).toBeGreaterThan(1_000_000_000);
  expect(await revisionAfter([...restore, "--bump-revision=0"])).toBe(2);
  expect(await revisionAfter([...restore, several])).toBe(2);
  expect(await revisionAfter(["snapshot", "restore", snapshot([["/x/y", "other"]])])).toBe(2);

  const unbumped = ["--all", "--print-commands", "--bump-revision=0", "--initial-cluster=a=http://127.0.0.1:1"];
  const { out } = await run([...restore, ...unbumped, "--data-dir=d"]);
  expect(await revisionAfter(/(?<=^etcdutl ).*/m.exec(out)![0].split(" "))).toBe(2);
});

it("get decrypts with --encryption-config, warns or fails without it, and diff compares the content", async () => {
  const key = "/registry/secrets/shop/a";
  const secret = Buffer.alloc(16, 1);
  const sealed = (iv: Buffer) => {
    const cipher = createCipheriv("aes-128-cbc", secret, iv);
    const plain = object("Secret", { name: "a", uid: "1" }, { data: { a: "Yg==" } });
    return Buffer.concat([Buffer.from("k8s:enc:aescbc:v1:one:"), iv, cipher.update(plain), cipher.final()]);
  };
  const [file, other] = [0, 1].map((fill) => snapshot([MAP, [key, sealed(Buffer.alloc(16, fill)) as never]])) as [
    string,
    string,
  ];
  const config = path.join(temporaryFolder(), "config.yaml");
  const providers = `[{aescbc: {keys: [{name: one, secret: ${secret.toString("base64")}}]}}]`;
  fs.writeFileSync(
    config,
    `kind: EncryptionConfiguration\nresources: [{resources: [secrets], providers: ${providers}}]`,
  );
  const all = ["get", file, "/", "--prefix", "-w", "yaml"];
  const err = expect.stringContaining("add --encryption-config");
  expect(await run([...all, "--for-apply"])).toMatchObject({ code: 1, out: "", err });
  const described = expect.stringContaining("encrypted by Kubernetes (aescbc:v1:one)");
  expect(await run([...all, "--print-value-only"])).toMatchObject({ code: 0, out: described, err });
  const { out } = await run(["get", file, key, "-w", "yaml", "--for-apply", "--encryption-config", config]);
  expect(parse(out)).toEqual({ apiVersion: "v1", kind: "Secret", metadata: { name: "a" }, data: { a: "Yg==" } });
  expect((await run(["get", file, key, "--for-apply"])).code).toBe(128);
  expect((await run(["diff", file, other, "--keys"])).out).toBe(`~ ${key}\n`);
  expect(await run(["diff", file, other, "--keys", "--encryption-config", config])).toMatchObject({ code: 0, out: "" });
});

import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterAll, expect, test } from "vitest";
import { etcdctl } from "../testing/harness.ts";
import { Store } from "../testing/store.ts";

const folder = fs.mkdtempSync(path.join(os.tmpdir(), "import-"));
afterAll(() => fs.rmSync(folder, { recursive: true }));

function fileWith(text: string): string {
  const file = path.join(folder, `${fs.readdirSync(folder).length}.jsonl`);
  fs.writeFileSync(file, text);
  return file;
}

const importInto = (store: Store, text: string, ...flags: string[]) =>
  etcdctl(["import", fileWith(text), ...flags], { answers: store.answers });

const exportFrom = async (store: Store, ...words: string[]) =>
  (await etcdctl(["export", ...words], { answers: store.answers })).out;

test("import of an export restores all bytes", async () => {
  const store = new Store();
  const everyByte = Uint8Array.from({ length: 256 }, (_, i) => i);
  store.write({ text: 'lines\n"and" \u2028 \ufeff\u{1f600}\0', binary: everyByte, empty: "" });
  const text = await exportFrom(store);
  expect(text.split("\n")).toHaveLength(4);
  const copy = new Store();
  expect((await importInto(copy, text.slice(0, -1))).out).toBe("3 keys put, 0 keys deleted\n");
  expect(copy.values).toEqual(store.values);
});

test("export writes a key, a prefix, or an earlier revision", async () => {
  const store = new Store();
  store.write({ a: "1", ab: "1", b: "1" });
  store.write({ a: "2" });
  expect(await exportFrom(store, "a")).toBe('{"key":"a","value":"2"}\n');
  expect(await exportFrom(store, "a", "--prefix", "--rev=2")).toBe(
    '{"key":"a","value":"1"}\n{"key":"ab","value":"1"}\n',
  );
});

test("import puts only what differs, and with --keep-existing only what is missing", async () => {
  const text = '{"key":"a","value":"1"}\n\n{"key":"b","value":"1"}\n{"key":"c","value":"1"}\n';
  const make = () => {
    const store = new Store();
    store.write({ a: "1", b: "2", other: "3" });
    return store;
  };
  const changed = make();
  expect((await importInto(changed, text)).out).toBe("2 keys put, 0 keys deleted\n");
  expect(changed.values).toEqual({ a: "1", b: "1", c: "1", other: "3" });
  const filled = make();
  await importInto(filled, text, "--keep-existing");
  expect(filled.values).toEqual({ a: "1", b: "2", c: "1", other: "3" });
});

test("for a missing lease, import skips the key, puts it without a lease, or grants the lease", async () => {
  const store = new Store();
  store.leases.add(-2n);
  store.write({ a: "1" }, -2n);
  const text = await exportFrom(store);
  expect(text).toBe('{"key":"a","value":"1","lease":"-000000000000002","ttl":60}\n');
  const leases = [];
  for (const choice of ["skip", "detach", "grant"]) {
    const copy = new Store();
    await importInto(copy, text, `--ended-leases=${choice}`);
    leases.push([copy.leaseOf("a"), copy.leases.has(-2n)]);
  }
  expect(leases).toEqual([
    [undefined, false],
    [0n, false],
    [-2n, true],
  ]);
});

test.each([
  ['{"key":"a","value":"1"}\n{"key":"b","va', "line 2: "],
  ['{"key":"a"}', 'line 1: key and value must each be a valid string or {"base64": "..."}'],
  ['{"key":"","value":""}', "line 1: the key is empty"],
  ['{"key":"a","value":{"base64":"?"}}', 'line 1: key and value must each be a valid string or {"base64": "..."}'],
  ['{"key":"a","value":"\\ud800"}', 'line 1: key and value must each be a valid string or {"base64": "..."}'],
  ['{"key":"a","value":"","lease":"x"}', "line 1: "],
])("import refuses %s", async (text, message) => {
  const { exit, err } = await importInto(new Store(), text);
  expect(exit).toBe(3);
  expect(err).toContain(`Error: ${message}`);
});

import fs from "node:fs";
import path from "node:path";
import { afterAll, expect, test } from "vitest";
import { utf8Bytes, utf8Text } from "../../lib/bytes.ts";
import { systemClock } from "../../lib/clock.ts";
import { DamageError } from "../../lib/damage.ts";
import { silentLogger } from "../../lib/log.ts";
import { findLmdbDamage, writeIndexMarker } from "../index.ts";
import { removeFolders, temporaryFolder } from "../testing/small-members.ts";
import { type Backend, openBackend, scrub } from "./index.ts";

afterAll(removeFolders);

const names = Array.from({ length: 600 }, (_, i) => `name-${String(i).padStart(3, "0")}`);
const valueFor = (name: string) => `value of ${name.slice(5)}`;

/** Opens a backend with 600 rows in `table`, whose file has `to` in the place of `from`. */
async function damaged(table: "live" | "lease", from: string, to: string, mapSizeBytes = 2 ** 30) {
  const found: string[] = [];
  const file = path.join(temporaryFolder(), "db.lmdb");
  const options = { path: file, clock: systemClock, logger: silentLogger, onFatal: () => {}, mapSizeBytes };
  const first = await openBackend({ ...options, commits: "inline" });
  first.write((tx) => {
    writeIndexMarker(tx);
    for (const name of names) tx.put(table, utf8Bytes(name), utf8Bytes(valueFor(name)));
  });
  await first.close();
  const content = fs.readFileSync(file, "latin1");
  expect(content).toContain(from);
  fs.writeFileSync(file, content.replaceAll(from, to), "latin1");
  const extent = findLmdbDamage(file)?.extent;
  const backend = await openBackend({ ...options, onDamage: ({ detail }) => void found.push(detail) });
  return Object.assign(backend, { found, extent });
}

function listed(backend: Backend, start: string, end: string, reverse = false): string[] {
  const keys: string[] = [];
  const range = { start: utf8Bytes(start), end: utf8Bytes(end), reverse, keysOnly: true };
  backend.scan("live", range, (key) => void keys.push(utf8Text(key)));
  return keys;
}

test("reads of a damaged value fail and report its key, and other rows are served", async () => {
  await using backend = await damaged("live", "value of 300", "value of 900");
  expect(backend.extent).toBe("index");
  expect(() => backend.get("live", utf8Bytes("name-300"))).toThrow(DamageError);
  expect(backend.found).toEqual([
    'the row of key "name-300" in the index table "live" is damaged: its checksum is wrong',
  ]);
  expect(() => listed(backend, "name-2", "name-4")).toThrow(DamageError);
  expect(listed(backend, "name-1", "name-2")).toEqual(names.slice(100, 200));
  await using snapshot = await backend.openSnapshot();
  expect(() => snapshot.get("live", utf8Bytes("name-300"))).toThrow(DamageError);
});

test.each(["aame-300", "zame-300", "name-30/", "name-301"])(
  "a key that has become %s makes no row look absent",
  async (to) => {
    await using backend = await damaged("live", "name-300value", `${to}value`);
    const orDamaged = <T>(read: () => T, right: T): T => {
      try {
        return read();
      } catch (error) {
        if (error instanceof DamageError) return right;
        throw error;
      }
    };
    expect(() => backend.get("live", utf8Bytes("name-300"))).toThrow(DamageError);
    for (const [i, name] of names.entries()) {
      expect(orDamaged(() => backend.has("live", utf8Bytes(name)), true)).toBe(true);
      const [right, end] = [names.slice(i, i + 3), names[i + 3] ?? "z"];
      expect(orDamaged(() => listed(backend, name, end), right)).toEqual(right);
      expect(orDamaged(() => listed(backend, name, end, true).reverse(), right)).toEqual(right);
    }
  },
);

test("a key that is damaged after its neighbourhood was verified does not look absent", async () => {
  await using backend = await damaged("live", "name-300", "name-300");
  expect(listed(backend, "name-3", "name-301")).toEqual(["name-300"]);
  const descriptor = fs.openSync(backend.path, "r+");
  fs.writeSync(descriptor, "name-2~0", fs.readFileSync(backend.path).indexOf("name-300value"));
  fs.closeSync(descriptor);
  expect(() => listed(backend, "name-3", "name-301")).toThrow(DamageError);
  expect(() => backend.has("live", utf8Bytes("name-300"))).toThrow(DamageError);
});

test("a scan that goes on at the row which it read last notices damage of that row in the meantime", async () => {
  await using backend = await damaged("live", "name-300", "name-300");
  const scanFrom = (start: string): void =>
    backend.scan("live", { start: utf8Bytes(start), limit: 3, allocate: Buffer.alloc }, () => {});
  scanFrom("name-298");

  const descriptor = fs.openSync(backend.path, "r+");
  fs.writeSync(descriptor, "name-2~0", fs.readFileSync(backend.path).indexOf("name-300value"));
  fs.closeSync(descriptor);
  expect(() => scanFrom("name-300")).toThrow(DamageError);
});

test("a range fails if its last key is damaged so that it lies beyond the end", async () => {
  await using backend = await damaged("live", "name-300value", "name-30:value");
  expect(() => listed(backend, "name-29", "name-301")).toThrow(DamageError);
  expect(() => listed(backend, "", "name-301")).toThrow(DamageError);
});

test("scans of one table can be nested, in both directions", async () => {
  await using backend = await damaged("live", "name-300", "name-300");
  const found: string[][] = [];
  backend.scan("live", { end: utf8Bytes("name-002") }, (key) => {
    found.push([utf8Text(key), ...listed(backend, "name-598", "z", true), ...listed(backend, "", "name-000")]);
  });
  expect(found).toEqual(names.slice(0, 2).map((name) => [name, "name-599", "name-598"]));
});

test("a write that meets damage is neither committed nor read, even if it catches the error", async () => {
  const backend = await damaged("lease", "value of 300", "value of 900");
  expect(backend.extent).toBe("rows");
  const write = () =>
    backend.write((tx) => {
      tx.put("meta", utf8Bytes("half"), utf8Bytes("done"));
      expect(() => tx.get("lease", utf8Bytes("name-300"))).toThrow(DamageError);
    });
  expect(write).toThrow(DamageError);
  expect(() => backend.get("meta", utf8Bytes("half"))).toThrow(DamageError);
  await expect(backend.close()).rejects.toThrow(DamageError);
});

test("a defragmentation reports a damaged row instead of dropping it", async () => {
  await using backend = await damaged("lease", "name-300value", "aame-300value");
  expect(backend.extent).toBe("structure");
  await expect(backend.defragment()).rejects.toThrow("the database of this member is damaged");
  expect(backend.found).toEqual(['row "aame-300" of "lease" is damaged: its checksum is wrong']);
});

test("the scrub finds a damaged row that nobody reads, in a later slice", async () => {
  await using backend = await damaged("live", "value of 599", "value of 999");
  backend.write((tx) => {
    for (let i = 0; i < 700; i++) tx.put("key", utf8Bytes(`${i}`), utf8Bytes("x"));
  });
  const pausesMs: number[] = [];
  const clock = Object.assign(Object.create(systemClock), { sleep: async (ms: number) => void pausesMs.push(ms) });
  await scrub(backend, clock, new AbortController().signal, () => expect.unreachable());
  expect(pausesMs).toEqual([10_000, 1_000, 1_000]);
  expect(backend.found).toEqual([expect.stringContaining('"name-599"')]);
});

test("a file can outgrow its map while it is read", async () => {
  await using backend = await damaged("lease", "name-300", "name-300", 2 ** 20);
  await using snapshot = await backend.openSnapshot();
  for (const name of names.slice(0, 20)) {
    backend.write((tx) => tx.put("key", utf8Bytes(name), Buffer.alloc(2 ** 20, name)));
    await backend.flush();
    expect(Buffer.alloc(2 ** 20, name).equals(backend.get("key", utf8Bytes(name))!)).toBe(true);
    expect(snapshot.has("lease", utf8Bytes(name))).toBe(true);
  }
});

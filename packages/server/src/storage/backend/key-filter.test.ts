// @module-tag slow
import fs from "node:fs";
import path from "node:path";
import { afterAll, afterEach, expect, it, vi } from "vitest";
import { utf8Bytes } from "../../lib/bytes.ts";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { DamageError } from "../../lib/damage.ts";
import { silentLogger } from "../../lib/log.ts";
import { SeededRandom } from "../../lib/testing/seeded-random.ts";
import { removeFolders, temporaryFolder } from "../testing/small-members.ts";
import { CheckedStore } from "./checked-store.ts";
import { type Backend, openBackend } from "./index.ts";

afterAll(removeFolders);
afterEach(() => void vi.restoreAllMocks());

const clock = new VirtualClock();
const keyOf = (number: number) => utf8Bytes(`key-${String(number).padStart(6, "0")}`);
const numbers = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => from + i);
const open = (file: string, onDamage = () => {}) =>
  openBackend({
    path: file,
    clock,
    logger: silentLogger,
    onFatal: () => {},
    onDamage,
    commits: "inline",
    unsafeNoFsync: true,
    mapSizeBytes: 2 ** 30,
  });

async function put(backend: Backend, keys: readonly number[]): Promise<void> {
  backend.write((tx) => {
    for (const key of keys) tx.put("live", keyOf(key), utf8Bytes("value"));
  });
  await backend.flush();
}

async function fileWith(keys: readonly number[]): Promise<string> {
  const file = path.join(temporaryFolder(), "db.lmdb");
  await using backend = await open(file);
  await put(backend, keys);
  return file;
}

/** Looks up 3,000 absent keys, lets a build run, and returns how many lookups have searched the file. */
function searchesForMisses(backend: Backend): number {
  const peek = vi.spyOn(CheckedStore.prototype, "peek").mockClear();
  for (const key of numbers(900_000, 903_000)) expect(backend.has("live", keyOf(key))).toBe(false);
  clock.advance(1000);
  return peek.mock.calls.length;
}

it("misses stop searching the file, also after the filter has become full", async () => {
  await using backend = await open(await fileWith(numbers(0, 5000)));
  expect([searchesForMisses(backend), searchesForMisses(backend) < 30]).toEqual([3000, true]);
  await put(backend, numbers(5000, 305_000));
  expect(searchesForMisses(backend)).toBeGreaterThan(300);
  for (let round = 0; round < 30 && searchesForMisses(backend) >= 30; round++);
  expect(searchesForMisses(backend)).toBeLessThan(30);
  expect(numbers(0, 305_000).filter((key) => key % 7 === 0 && !backend.has("live", keyOf(key)))).toEqual([]);
});

it("keys that are written, deleted and committed during a build are found as they are", async () => {
  const random = new SeededRandom(1);
  const model = new Set(numbers(0, 10_000).map((key) => 2 * key));
  await using backend = await open(await fileWith([...model]));
  for (let step = 0; step < 60; step++) {
    backend.write((tx) => {
      for (const key of numbers(0, 100).map(() => random.below(20_000))) {
        expect(tx.has("live", keyOf(key))).toBe(model.has(key));
        if (model.delete(key)) tx.delete("live", keyOf(key));
        else {
          model.add(key);
          tx.put("live", keyOf(key), utf8Bytes("value"));
        }
      }
    });
    if (random.below(2) === 0) await backend.flush();
    clock.advance(1);
  }
  await backend.defragment();
  expect(searchesForMisses(backend)).toBeLessThan(30);
  expect(numbers(0, 20_000).filter((key) => backend.has("live", keyOf(key)) !== model.has(key))).toEqual([]);
});

it("the keys of a file that replaces the database are found", async () => {
  await using backend = await open(await fileWith([1]));
  searchesForMisses(backend);
  await backend.replaceWith(await fileWith([2]));
  expect([1, 2].map((key) => backend.has("live", keyOf(key)))).toEqual([false, true]);
});

it("a build that meets a damaged key reports it, and does not make it look absent", async () => {
  const file = await fileWith(numbers(0, 600));
  fs.writeFileSync(file, fs.readFileSync(file, "latin1").replace("key-000300value", "key-00030/value"), "latin1");
  const onDamage = vi.fn();
  await using backend = await open(file, onDamage);
  expect([searchesForMisses(backend), searchesForMisses(backend)]).toEqual([3000, 3000]);
  expect(onDamage).toHaveBeenCalledOnce();
  expect(() => backend.has("live", keyOf(300))).toThrow(DamageError);
});

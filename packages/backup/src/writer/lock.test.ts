import { afterEach, expect, it, vi } from "vitest";
import type { Repository } from "../index.ts";
import { WriterLock } from "./lock.ts";

afterEach(() => vi.restoreAllMocks());

/** A bucket with versioning, and a clock that the test moves. */
function bucket(versionsMax = Number.POSITIVE_INFINITY) {
  const objects = new Map<string, Buffer>();
  const versions = new Map<string, number>();
  const write = async (name: string, content: Uint8Array) => {
    if (versions.get(name) === versionsMax) throw new Error("too many versions");
    versions.set(name, (versions.get(name) ?? 0) + 1);
    objects.set(name, Buffer.from(content));
  };
  const store = {
    isMetered: true,
    list: vi.fn(async (folder: string) =>
      [...objects.keys()].flatMap((name) => (name.startsWith(folder) ? { name } : [])),
    ),
    write: vi.fn(write),
    create: vi.fn(
      async (name: string, content: Uint8Array) => !objects.has(name) && write(name, content).then(() => true),
    ),
    remove: vi.fn(async (names: string[]) => {
      for (const name of names) objects.delete(name);
    }),
  };
  const readBytes = vi.fn(async (name: string) => objects.get(name));
  const repository = {
    location: "bucket",
    store,
    readBytes,
    readJsonIfIntact: async (name: string) => JSON.parse(String(objects.get(name))),
    encodeJson: (value: object) => Buffer.from(JSON.stringify(value)),
    wasReplaced: async () => false,
  } as unknown as Repository;
  const clock = { nowMs: performance.now() };
  vi.spyOn(performance, "now").mockImplementation(() => clock.nowMs);
  const requests = () =>
    [store.list, store.write, store.create, store.remove, readBytes].reduce(
      (sum, { mock }) => sum + mock.calls.length,
      0,
    );
  return { repository, objects, versions, clock, requests };
}

it("an idle writer makes under 2,000 requests a day for its lock, and checks the lock before its next write", async () => {
  const { repository, objects, clock, requests } = bucket();
  const lock = await WriterLock.acquire(repository);
  for (let round = 0; round < 17_280; round++, clock.nowMs += 5_000) await lock.keepAlive();
  expect(requests()).toBeLessThan(2_000);
  objects.set("writers/0000000099.json", Buffer.from("{}"));
  clock.nowMs += 5_000;
  await expect(lock.confirm()).rejects.toThrow("another backup has taken over");
});

it("a writer stops if another has replaced its object, and repairs a damaged one", async () => {
  const { repository, objects } = bucket();
  const lock = await WriterLock.acquire(repository);
  objects.set("writers/0000000001.json", Buffer.from("damaged"));
  await lock.refresh();
  objects.set("writers/0000000001.json", Buffer.from('{"holder":"another"}'));
  await expect(lock.refresh()).rejects.toThrow("another backup has taken over");
});

it.each([5, Number.POSITIVE_INFINITY])(
  "a writer moves on to new objects in a bucket that keeps %d versions",
  async (limit) => {
    const { repository, objects, versions } = bucket(limit);
    const lock = await WriterLock.acquire(repository);
    await Promise.all(Array.from({ length: 1_200 }, () => lock.refresh()));
    expect(Math.max(...versions.values())).toBeLessThanOrEqual(Math.min(limit, 250));
    expect(objects.size).toBe(2);
    await expect(WriterLock.acquire(repository)).rejects.toThrow("another backup is writing");
  },
);

it("a writer does not take over a repository that another has created anew", async () => {
  const { repository } = bucket();
  repository.wasReplaced = async () => true;
  await expect(WriterLock.acquire(repository)).rejects.toThrow("another backup has created bucket anew");
});

it("the end of a chain is recorded by the writer that begins the next one", async () => {
  const { repository, objects } = bucket();
  const times = { sinceMs: 0, untilMs: 0 };
  const first = await WriterLock.acquire(repository);
  first.head = { chain: 1, frame: 7, ...times };
  await first.refresh(true);
  const second = await WriterLock.acquire(repository);
  second.head = { chain: 2, frame: 1, ...times };
  await second.refresh();
  expect([...objects.keys()]).toContain("chain-0001/end-0000000007");
});

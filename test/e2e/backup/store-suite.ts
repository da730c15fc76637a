/** What every store of a repository must do. */
import { randomBytes } from "node:crypto";
import { buffer } from "node:stream/consumers";
import { expect } from "vitest";
import type { ObjectStore } from "../../../packages/backup/src/store/object-store.ts";

/** @param store an empty one */
export async function checkStore(store: ObjectStore): Promise<void> {
  const read = (name: string) => store.read(name).then((pieces) => pieces && buffer(pieces));
  const names = async (folder?: string) =>
    (await store.list(folder)).map(({ name, bytes }) => `${name} ${bytes}`).sort();
  expect([await names(), await read("repository.json")]).toEqual([[], undefined]);
  expect(await store.create("repository.json", Buffer.from("first"))).toBe(true);
  expect(await store.create("repository.json", Buffer.from("second"))).toBe(false);
  expect(String(await read("repository.json"))).toBe("first");
  for (const text of ["old", "newer"]) await store.write("writers/1.json", Buffer.from(text));

  const large = randomBytes(9 * 2 ** 20);
  async function* pieces(failure?: Error) {
    yield large;
    if (failure) throw failure;
  }
  await store.write("chain-0001/large", pieces());
  expect((await read("chain-0001/large"))?.equals(large)).toBe(true);
  await expect(store.write("chain-0001/half", pieces(new Error("the source failed")))).rejects.toThrow(
    "the source failed",
  );
  await store.removeUnfinished();
  expect(await names()).toEqual([`chain-0001/large ${large.length}`, "repository.json 5", "writers/1.json 5"]);
  expect(await names("writers/")).toEqual(["writers/1.json 5"]);
  await store.remove(["chain-0001/large", "chain-0001/absent", "writers/1.json"]);
  expect(await names()).toEqual(["repository.json 5"]);
}

import { afterEach, expect, it, vi } from "vitest";
import { Timeline } from "../testing/timeline.ts";
import { WriterLock } from "./lock.ts";

afterEach(() => vi.restoreAllMocks());

it("an idle writer makes under 2,000 requests a day for its lock, and checks the lock before its next write", async () => {
  const { repository, objects } = new Timeline(0);
  const { store } = repository;
  const create = async (name: string) => Boolean(objects.set(name, undefined));
  Object.assign(store, { isMetered: true, create });
  Object.assign(repository, { encodeJson: () => new Uint8Array(0) });
  let nowMs = performance.now();
  vi.spyOn(performance, "now").mockImplementation(() => nowMs);
  const lock = await WriterLock.acquire(repository);
  const requests = [vi.spyOn(store, "list"), vi.spyOn(store, "write")];
  for (let round = 0; round < 3_600; round++, nowMs += 1000) await lock.keepAlive();
  expect(24 * requests.reduce((sum, { mock }) => sum + mock.calls.length, 0)).toBeLessThan(2_000);
  await create("writers/0000000002.json");
  nowMs += 5_000;
  await expect(lock.confirm()).rejects.toThrow("another backup has taken over");
});

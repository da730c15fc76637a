import { fromBytes, toBytes } from "@etcd-ts/cli";
import { Event, EventType } from "@etcd-ts/client/wire";
import { expect, test } from "vitest";
import { MassDeletions } from "./mass-deletions.ts";

function observer() {
  const deletions = new MassDeletions({
    isRoutine: (key) => fromBytes(key).startsWith("/pods/"),
    hadLease: async (key) => fromBytes(key).startsWith("/old-leases/"),
  });
  let [modRevision, nowMs] = [1, 1];
  const write = (keys: string[], fields: object, lateMs = 0) => {
    modRevision++;
    const type = "version" in fields ? EventType.Put : EventType.Delete;
    deletions.add(
      keys.map((key) => Event.create({ type, kv: { key: toBytes(key), modRevision, ...fields } })),
      nowMs,
      nowMs - lateMs,
    );
  };
  return {
    create: (keys: string[], lease = 0n) => write(keys, { version: 1, lease }),
    remove: (keys: string[], lateMs = 0) => write(keys, {}, lateMs),
    pass(ms: number) {
      nowMs += ms;
    },
    take: (all = 100) => deletions.take(all),
  };
}

const keys = (folder: string, count: number) => Array.from({ length: count }, (_, i) => `${folder}${i}`);

test("a deletion of many keys is reported once, whether it takes one revision or many", async () => {
  const backup = observer();
  for (const key of keys("/routes/", 19)) backup.remove([key]);
  expect(await backup.take()).toBeUndefined();
  backup.remove(["/routes/last"]);
  expect(await backup.take()).toMatchObject({ keys: 20, revision: 2 });
  backup.remove(keys("/more/", 50));
  expect(await backup.take()).toBeUndefined();
  backup.pass(61_000);
  backup.remove(keys("/config/", 499));
  expect(await backup.take(1e6)).toBeUndefined();
  expect(await backup.take(9_000)).toMatchObject({ keys: 499 });
});

test("keys that come and go, expire, or are deleted slowly are no mass deletion", async () => {
  const backup = observer();
  for (const key of keys("/queue/", 100)) {
    backup.create([key]);
    backup.remove([key]);
  }
  backup.create(keys("/services/", 100), 7n);
  for (const folder of ["/services/", "/pods/"]) backup.remove(keys(folder, 100));
  expect(await backup.take()).toBeUndefined();
  backup.remove(keys("/old-leases/", 100));
  expect(await backup.take()).toBeUndefined();
  for (const key of keys("/slow/", 100)) {
    backup.remove([key]);
    backup.pass(4_000);
    expect(await backup.take()).toBeUndefined();
  }
});

test("the deletions of an outage count one revision at a time, unless it was shorter than a minute", async () => {
  const HOUR_MS = 3_600_000;
  const { remove, pass, take } = observer();
  pass(HOUR_MS);
  for (const key of keys("/a/", 50)) remove([key], HOUR_MS);
  expect(await take()).toBeUndefined();
  remove(keys("/b/", 30), HOUR_MS);
  remove(["/c"], HOUR_MS);
  expect(await take()).toMatchObject({ keys: 30 });
  pass(HOUR_MS);
  for (const key of keys("/d/", 50)) remove([key], 10_000);
  expect(await take()).toMatchObject({ keys: 50 });
});

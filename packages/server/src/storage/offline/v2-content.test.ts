import fs from "node:fs";
import { afterEach, expect, test } from "vitest";
import { utf8Bytes, utf8Text } from "../../lib/bytes.ts";
import { systemClock } from "../../lib/clock.ts";
import { InternalRaftRequest, Request } from "../../pb/etcdserverpb.ts";
import { Entry } from "../../pb/raftpb.ts";
import { dataDirPaths } from "../data-dir/data-dir.ts";
import { emptyV2Content, encodeV2Store } from "../schema/index.ts";
import { SnapStore } from "../snap/index.ts";
import { logger, removeFolders, temporaryFolder } from "../testing/small-members.ts";
import { createWal } from "../wal/index.ts";
import { findV2Content } from "./index.ts";

afterEach(removeFolders);

const confState = { voters: [1n], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };

/** Writes a data directory with `requests` in its log. If `foreign` is set, a snapshot holds those v2 nodes. */
async function write(requests: readonly Uint8Array[], foreign?: Record<string, unknown>): Promise<string> {
  const dataDir = temporaryFolder();
  const { snapDir, walDir } = dataDirPaths(dataDir);
  fs.mkdirSync(snapDir, { recursive: true });
  const wal = await createWal(walDir, new Uint8Array(0), { clock: systemClock, logger });
  const first = Entry.create({ index: 1, term: 1 });
  const entries = requests.map((data, i) => Entry.create({ index: i + 2, term: 1, data }));
  await wal.save({ term: 1, vote: 0n, commit: entries.length + 1 }, [first, ...entries]);
  if (foreign) {
    const text = utf8Text(encodeV2Store(emptyV2Content())).replace(
      '"1":{"Path":"/1","Children":{}}',
      JSON.stringify(foreign).slice(1, -1),
    );
    const snapshot = { data: utf8Bytes(text), metadata: { index: 1, term: 1, confState } };
    await new SnapStore({ dir: snapDir, clock: systemClock, logger }).save(snapshot);
    await wal.saveSnapshot({ index: 1, term: 1, confState });
  }
  await wal.close();
  return dataDir;
}

const v2 = (method: string, path: string) => Request.encode({ id: 1n, method, path, val: "v" });
const own = [
  v2("PUT", "/0/members/8e9e05c52164694d/attributes"),
  v2("PUT", "/0/version"),
  InternalRaftRequest.encode({ put: { key: utf8Bytes("a") } }),
];
const folder = (path: string, children: Record<string, unknown>) => ({ Path: path, Children: children });
const key = { Path: "/1/k", Value: "v" };
const emptyUsers = folder("/2", { enabled: { Path: "/2/enabled", Value: "false" }, users: folder("/2/users", {}) });
const users = folder("/2", { users: folder("/2/users", { root: { Path: "/2/users/root", Value: "{}" } }) });

test.each([
  ["nothing in what 3.5 itself writes", own, undefined, { isInStore: false, isInLog: false }],
  ["nothing in empty folders", own, { "1": folder("/1", {}), "2": emptyUsers }, { isInStore: false, isInLog: false }],
  ["a key in the snapshot", own, { "1": folder("/1", { k: key }) }, { isInStore: true, isInLog: false }],
  ["a user in the snapshot", own, { "2": users }, { isInStore: true, isInLog: false }],
  ["a request in the log", [...own, v2("PUT", "/1/k")], undefined, { isInStore: false, isInLog: true }],
  [
    "a deletion in the log",
    [v2("DELETE", "/0/version")],
    { "1": folder("/1", { k: key }) },
    { isInStore: true, isInLog: true },
  ],
])("findV2Content() finds %s", async (_what, requests, foreign, found) => {
  expect(await findV2Content({ dataDir: await write(requests, foreign), walDir: "", logger })).toEqual(found);
});

test("findV2Content() reports a missing log directory by name", async () => {
  const dataDir = temporaryFolder();
  const { walDir } = dataDirPaths(dataDir);
  await expect(findV2Content({ dataDir, walDir: "", logger })).rejects.toThrow(
    `open ${walDir}: no such file or directory`,
  );
  fs.mkdirSync(walDir, { recursive: true });
  expect(await findV2Content({ dataDir, walDir: "", logger })).toEqual({ isInStore: false, isInLog: false });
});

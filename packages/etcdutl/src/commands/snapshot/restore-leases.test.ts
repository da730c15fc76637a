import path from "node:path";
import {
  encodeKeyValue,
  encodeTombstone,
  openStore,
  revisionKey,
  rewriteSnapshot,
  tombstoneKey,
} from "@etcd-ts/server/storage";
import { expect, it } from "vitest";
import { type Row, run, temporaryFolder, writeSnapshot } from "../../testing/harness.ts";

const [NONE, SHORT, LONG, ENDED] = [0n, 300n, 301n, 7n];
/** Without a lease, it is a deletion. */
type Change = readonly [key: string, lease?: bigint, value?: string];

function rowOf([name, lease, text = "v"]: Change, i: number): Row {
  const [main, key] = [i + 2, Buffer.from(name)];
  if (lease === undefined) return [tombstoneKey(main, 0), encodeTombstone(key)];
  const fields = { createRevision: main, modRevision: main, version: 1, lease };
  return [revisionKey(main, 0), encodeKeyValue({ ...fields, key, value: Buffer.from(text) })];
}

async function dryRun(changes: readonly Change[], ...flags: string[]) {
  const folder = temporaryFolder();
  const at = (name: string): string => path.join(folder, name);
  writeSnapshot(at("empty.db"), 0);
  using base = openStore(at("empty.db"), "bbolt");
  const leases = [SHORT, LONG].map((id) => ({ id, ttl: Number(id), remainingTtl: 0 }));
  await rewriteSnapshot({ base, keyRows: changes.map(rowOf), leases, compactRevision: -1, path: at("s.db") });

  const result = await run([
    "snapshot",
    "restore",
    at("s.db"),
    "--data-dir",
    at("d"),
    "--replace",
    "--dry-run",
    ...flags,
  ]);
  expect(result.code, result.err).toBe(0);
  expect(result.out).not.toContain("leader keys");
  return result.err.replace(/\s+/g, " ");
}

const ONE = "--initial-cluster=a=http://h:1";
const OTHERS: readonly Change[] = [
  ["/plain", NONE],
  ["/cache", LONG],
  ["/orphan", ENDED],
  ["/deleted-lock", SHORT],
  ["/deleted-lock"],
  ["/detached-lock", SHORT],
  ["/detached-lock", NONE],
  ["/registry/masterleases/10.0.0.1", SHORT],
  ["/custom/masterleases/10.0.0.1", SHORT, "k8s\0object"],
];

it.each([[ONE], [`${ONE},b=http://h:2`], [`${ONE} --bump-revision=0`]])(
  "the dry run with %s counts the current keys with short leases, and names a leader key",
  async (flags) => {
    const patroni: Change[] = [
      ["/db/members/a", SHORT],
      ["/db/leader", SHORT],
      ["/db/members/a", SHORT],
    ];
    const text = await dryRun([...OTHERS, ...patroni], ...flags.split(" "));
    expect(text).toContain('2 keys with leases of at most 5 minutes, such as "/db/leader"');
    expect(text.match(/leader keys and locks come back with/g)).toHaveLength(1);
  },
);

it("the dry run escapes the one key with a short lease", async () => {
  expect(await dryRun([["a\x1bb", SHORT]], ONE)).toContain('1 key with a lease of at most 5 minutes: "a\\x1bb"');
});

it("the dry run says nothing of long leases, of earlier revisions, and of Kubernetes' keys", async () => {
  expect(await dryRun(OTHERS, ONE)).not.toMatch(/leader keys/);
});

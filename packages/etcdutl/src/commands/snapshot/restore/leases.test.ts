import {
  encodeKeyValue,
  encodeTombstone,
  openStore,
  revisionKey,
  rewriteSnapshot,
  storedLeases,
  tombstoneKey,
} from "@etcd-ts/server/storage";
import { expect, it } from "vitest";
import { type Result, type Row, run, temporaryFolder, writeSnapshot } from "../../../testing/harness.ts";

const [NONE, SHORT, LONG, ENDED] = [0n, 300n, 301n, 7n];
/** Without a lease, it is a deletion. */
type Change = readonly [key: string, lease?: bigint, value?: string];

function rowOf([name, lease, text = "v"]: Change, i: number): Row {
  const [main, key] = [i + 2, Buffer.from(name)];
  if (lease === undefined) return [tombstoneKey(main, 0), encodeTombstone(key)];
  const fields = { createRevision: main, modRevision: main, version: 1, lease };
  return [revisionKey(main, 0), encodeKeyValue({ ...fields, key, value: Buffer.from(text) })];
}

async function snapshotOf(changes: readonly Change[], compactRevision = -1): Promise<string> {
  const folder = temporaryFolder();
  writeSnapshot(`${folder}/empty.db`, 0);
  using base = openStore(`${folder}/empty.db`, "bbolt");
  const leases = [SHORT, LONG].map((id) => ({ id, ttl: Number(id), remainingTtl: 0 }));
  const isCompacted = ([name]: Change, i: number): boolean =>
    changes.some(([other], later) => other === name && later > i && later + 2 <= compactRevision);
  const keyRows = changes.flatMap((change, i) => (isCompacted(change, i) ? [] : [rowOf(change, i)]));
  await rewriteSnapshot({ base, keyRows, leases, compactRevision, path: `${folder}/s.db` });
  return `${folder}/s.db`;
}

async function restore(file: string, dataDir: string, ...flags: string[]): Promise<Result> {
  const result = await run(["snapshot", "restore", file, `--data-dir=${dataDir}`, ...flags]);
  expect(result.code, result.err).toBe(0);
  return result;
}

/** Returns a data directory with these changes, or one without a member. */
async function memberWith(changes?: readonly Change[]): Promise<string> {
  const dataDir = `${temporaryFolder()}/d`;
  if (changes) await restore(await snapshotOf(changes), dataDir, "--bump-revision=0");
  return dataDir;
}

async function contentOf(dataDir: string): Promise<{ keys: string[]; leases: bigint[] }> {
  const keys = (await run(["get", dataDir, "", "--prefix", "--keys-only"])).out.split("\n").filter(Boolean);
  using store = openStore(`${dataDir}/member/snap/db`, "bbolt");
  return { keys, leases: storedLeases(store).map(({ id }) => id) };
}

const commandsIn = ({ out }: Result): string[][] => out.match(/(?<=^etcdutl ).*/gm)!.map((line) => line.split(" "));

const ONE = "--initial-cluster=a=http://127.0.0.1:1";
const TWO = `${ONE},b=http://127.0.0.1:2`;
const FLAG = "--drop-short-leases";
const OTHERS: readonly Change[] = [
  ["/plain", NONE],
  ["/cache", LONG],
  ["/orphan", ENDED],
  ["/deleted-lock", SHORT],
  ["/deleted-lock"],
  ["/detached-lock", SHORT],
  ["/detached-lock", NONE],
];
const PATRONI: readonly Change[] = [
  ...OTHERS,
  ["/db/members/a", NONE],
  ["/db/leader", SHORT],
  ["/db/members/a", SHORT],
];
const LATER: readonly Change[] = [...PATRONI, ["/db/leader", SHORT, "b"]];
const DROPPED = { keys: ["/cache", "/detached-lock", "/orphan", "/plain"], leases: [LONG] };
const KEPT = { keys: [...DROPPED.keys, "/db/leader", "/db/members/a"].sort(), leases: [SHORT, LONG] };

it.each<[string, readonly Change[] | undefined, typeof KEPT]>([
  ["newer data", LATER, DROPPED],
  ["no data", undefined, DROPPED],
  ["a member that has started empty", [["/db/leader", SHORT, "b"]], DROPPED],
  ["a member without keys", [], DROPPED],
  ["the same data", PATRONI, KEPT],
  ["earlier data", OTHERS, KEPT],
])("restore --replace over %s keeps short leases only if it loses no write", async (_, old, wanted) => {
  const dataDir = await memberWith(old);
  const { out } = await restore(await snapshotOf(PATRONI), dataDir, "--replace", ONE, "-w", "json");
  expect(await contentOf(dataDir)).toEqual(wanted);
  expect(JSON.parse(out).droppedKeys).toBe(wanted === KEPT ? undefined : 2);
});

it.each<[string, readonly Change[], typeof KEPT]>([
  ["its own history", PATRONI.slice(0, -2), KEPT],
  ["another history", [["/db/leader", SHORT, "b"]], DROPPED],
])("restore --replace of a compacted snapshot recognizes %s", async (_, old, wanted) => {
  const dataDir = await memberWith(old);
  await restore(await snapshotOf(PATRONI, PATRONI.length + 1), dataDir, "--replace", ONE);
  expect((await contentOf(dataDir)).leases).toEqual(wanted.leases);
});

it("a restore says how many keys it leaves out, and its dry run counts the keys that will be served", async () => {
  const file = await snapshotOf(PATRONI);
  const dataDir = await memberWith(LATER);
  const planned = await restore(file, dataDir, "--replace", ONE, "--dry-run");
  expect(planned.out).toMatch(/ 4 +the snapshot, .*, without 2 keys with short leases\n.* 6 +the old data/);
  expect(planned.err).toContain('leaves out 2 keys with leases of at most 5 minutes, such as "/db/leader"');
  const json = JSON.parse((await restore(file, dataDir, "--replace", ONE, "--dry-run", "-w", "json")).out);
  expect(json).toMatchObject({ snapshotData: { currentKeys: 4 }, droppedKeys: 2 });

  expect((await restore(file, dataDir, "--replace", ONE)).err).toMatch(/has left out 2 keys.*\nStop the programs/);
  const all = await memberWith();
  expect((await restore(file, all, "--all", TWO)).err).toMatch(/snapshot: 4, without 2 keys.*has left out 2 keys/s);
  for (const name of ["a", "b"]) expect(await contentOf(`${all}/${name}`)).toEqual(DROPPED);
});

it.each([
  ["--replace", ONE],
  ["--replace", TWO],
  ["--all", TWO],
])("a command that %s %s prints leaves out short leases only with its flag", async (mode, members) => {
  const file = await snapshotOf(PATRONI);
  const commands = commandsIn(await restore(file, await memberWith(), mode, members, "--print-commands"));
  for (const words of commands) expect(words).toContain(FLAG);

  for (const wanted of [DROPPED, KEPT]) {
    const dataDir = await memberWith(mode === "--replace" ? LATER : undefined);
    const words = commands[0]!.filter((word) => word !== FLAG || wanted === DROPPED);
    expect((await run([...words, `--data-dir=${dataDir}`])).code).toBe(0);
    expect(await contentOf(dataDir)).toEqual(wanted);
  }
});

it("the printed commands lack the flag if only Kubernetes' own keys have short leases", async () => {
  const file = await snapshotOf([
    ...OTHERS,
    ["/registry/masterleases/10.0.0.1", SHORT],
    ["/custom/masterleases/10.0.0.1", SHORT, "k8s\0object"],
  ]);
  for (const mode of ["--all", "--replace"]) {
    const { out, err } = await restore(file, await memberWith(), mode, TWO, "--print-commands");
    expect(out + err).not.toMatch(/short.lease|elect a leader|leaves out/);
  }
});

it("short leases stay at an unchanged revision, where the dry run warns and the flag is refused", async () => {
  const file = await snapshotOf([["a\x1bb", SHORT]]);
  const dataDir = await memberWith();
  const flags = ["--replace", ONE, "--bump-revision=0"];
  expect((await restore(file, dataDir, ...flags, "--dry-run")).err).toContain(
    '1 key with a lease of at most 5 minutes: "a\\x1bb". Old leader keys and locks come back',
  );
  expect((await run(["snapshot", "restore", file, `--data-dir=${dataDir}`, ...flags, FLAG])).code).toBe(128);
  await restore(file, dataDir, ...flags);
  expect((await contentOf(dataDir)).leases).toEqual(KEPT.leases);
});

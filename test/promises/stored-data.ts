/** Samples of what a release stores: a data directory, an export, a backup repository, and a record of everything that the release served. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { type Client, connect, deleteOp, PermissionType, putOp } from "@etcd-ts/client";
import type { KeyValue } from "@etcd-ts/client/wire";
import { Member, repoRoot, run, temporaryFolder } from "../e2e/harness/processes.ts";

export const SAMPLES = path.join(repoRoot, "test", "promises", "testdata", "stored-data");
export const ROOT_LOGIN = { username: "root", password: "secret" };
/** Owns a short and a long key. */
export const LEASE_ID = 7n;
const COMPACT_REVISION = 9;
const TEN_YEARS_SECONDS = 315_360_000;

/** Long keys and keys with zero bytes have their own forms in the index. */
const KEYS = ["/a", "/b", "\0", "a\0b", "/ünï", `/${"k".repeat(2500)}1`, `/${"k".repeat(2500)}2`, "\0".repeat(1000)];

async function fill(client: Client): Promise<void> {
  await client.lease.grant(TEN_YEARS_SECONDS, { id: LEASE_ID });
  for (const round of [1, 2, 3]) {
    for (const [at, key] of KEYS.entries()) {
      await client.put(key, `value ${at} of round ${round}`, { lease: round === 3 && at % 5 === 1 ? LEASE_ID : 0n });
    }
    await client.kv
      .txn()
      .then(deleteOp("/a"), putOp("/empty", ""), putOp("/bytes", Buffer.of(255, round)))
      .commit();
  }
  await client.kv.compact(COMPACT_REVISION, { physical: true });
  await client.auth.roleAdd("reader");
  await client.auth.roleGrantPermission("reader", PermissionType.Read, "/a");
  await client.auth.userAdd(ROOT_LOGIN.username, ROOT_LOGIN.password);
  for (const role of ["root", "reader"]) await client.auth.userGrantRole("root", role);
  await client.auth.enable();
}

const brief = (bytes: Uint8Array): string =>
  bytes.length > 40 ? createHash("sha256").update(bytes).digest("base64") : Buffer.from(bytes).toString("latin1");

export const describePair = ({ key, value, lease }: KeyValue): string => `${brief(key)}=${brief(value)} lease ${lease}`;

/** Reads everything that a member serves: the keys at each revision, leases, users and roles. */
export async function readEverything(client: Client) {
  const { header, kvs } = await client.kv.get("", { prefix: true });
  const history: string[][] = [];
  for (let revision = COMPACT_REVISION; revision <= header!.revision; revision++) {
    const found = await client.kv.get("", { prefix: true, revision });
    history.push(found.kvs.map((kv) => `${describePair(kv)} ${kv.createRevision} ${kv.modRevision} v${kv.version}`));
  }
  const { hash, compactRevision } = await client.maintenance.hashKv();
  return {
    hash,
    compactRevision,
    pairs: kvs.map(describePair),
    history,
    leased: (await client.lease.timeToLive(LEASE_ID, { keys: true })).keys.map(brief).sort(),
    roles: (await client.auth.userGet("root")).roles,
    permissions: (await client.auth.roleGet("reader")).perm.map(({ key, permType }) => `${brief(key)} ${permType}`),
  };
}

/** Stores the sample `name` with the programs in `bin`. The member is killed, so its last writes are only in the WAL. */
export async function writeSample(name: string, bin: string): Promise<void> {
  using folder = temporaryFolder("sample");
  const options = { bin, dataDir: path.join(folder.path, "data"), flags: ["--snapshot-count=20", "--bcrypt-cost=4"] };
  {
    await using first = await Member.start(options);
    await using client = await connect({ endpoints: first.endpoint });
    await fill(client);
    await first.stop();
  }
  await using member = await Member.start(options);
  await using client = await connect({ endpoints: member.endpoint, ...ROOT_LOGIN });
  const login = `--user=${ROOT_LOGIN.username}:${ROOT_LOGIN.password}`;
  const etcdctl = (...args: string[]) => run("etcdctl", ["--endpoints", member.endpoint, login, ...args], { bin });
  // Earlier releases lack `backup`, and the first one `export`.
  const backUp = () => etcdctl("backup", "run", path.join(folder.path, "repository"), "--once");
  await backUp();
  await client.put("/last", "write");
  await backUp();
  fs.writeFileSync(path.join(folder.path, "served.json"), JSON.stringify(await readEverything(client)));
  const exported = await etcdctl("export");
  if (exported.code === 0) fs.writeFileSync(path.join(folder.path, "export.jsonl"), exported.stdout);
  await member.kill();
  fs.mkdirSync(SAMPLES, { recursive: true });
  const files = fs.readdirSync(folder.path);
  execFileSync("tar", ["--sparse", "-czf", path.join(SAMPLES, `${name}.tar.gz`), ...files], { cwd: folder.path });
}

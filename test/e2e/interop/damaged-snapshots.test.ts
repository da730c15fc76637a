/**
 * Damages a row or a page of a snapshot under a right sha256. Either the restore refuses, or the real etcd serves its
 * result. ETCD_TS_DAMAGE_SEEDS sets the number of seeds, and ETCD_TS_SEED the first one.
 */
import fs from "node:fs";
import path from "node:path";
import { describe, expect, it } from "vitest";
import { SeededRandom } from "../../../packages/server/src/lib/testing/seeded-random.ts";
import { salvage } from "../../../packages/server/src/salvage/index.ts";
import {
  OfflineError,
  type RestoreOptions,
  restoreSnapshot,
  snapshotStatus,
  verifyDatabaseFile,
} from "../../../packages/server/src/storage/index.ts";
import {
  type Buckets,
  changeBytes,
  fullBuckets,
  PASSWORD,
  writeBuckets,
} from "../../../packages/server/src/storage/testing/full-snapshot.ts";
import { restoreOptions } from "../../../packages/server/src/storage/testing/small-members.ts";
import { followAdvice, runInstalled } from "../harness/advice.ts";
import { httpRequest, Member, must, realBin, run, temporaryFolder, until } from "../harness/processes.ts";

const FIRST_SEED = Number(process.env["ETCD_TS_SEED"] || 1);
const SEEDS = Array.from({ length: Number(process.env["ETCD_TS_DAMAGE_SEEDS"] || 12) }, (_, i) => FIRST_SEED + i);
/** Has an etcdutl that does not check rows: etcd's own, or that of release 0.17.0. */
const UNCHECKED_BIN = process.env["ETCD_TS_UNCHECKED_BIN"] || (realBin as string);
const ROUNDS = 30;
const PAGE_BYTES = 4096;
const SECTOR_BYTES = 512;
const PEER_URL = "http://localhost:2380";

const pick = <T>(random: SeededRandom, choices: readonly T[]): T => choices[random.below(choices.length)] as T;
const noise = (random: SeededRandom, length: number): Buffer =>
  Buffer.from(Array.from({ length }, () => random.below(256)));

type Damage = (bytes: Buffer, at: number, random: SeededRandom) => Buffer;

const IN_PLACE: Readonly<Record<string, Damage>> = {
  "a flipped bit": (bytes, at, random) => bytes.fill((bytes[at] as number) ^ (1 << random.below(8)), at, at + 1),
  "another byte": (bytes, at, random) => bytes.fill(random.below(256), at, at + 1),
  zeros: (bytes, at, random) => bytes.fill(0, at, Math.min(bytes.length, at + 1 + random.below(8))),
  noise: (bytes, at, random) => bytes.fill(noise(random, 8), at, Math.min(bytes.length, at + 2 + random.below(7))),
};

const OF_ROWS: Readonly<Record<string, Damage>> = {
  ...IN_PLACE,
  "a cut": (bytes, at) => bytes.subarray(0, at),
  "more bytes": (bytes, at, random) =>
    Buffer.concat([bytes.subarray(0, at + 1), noise(random, 1 + random.below(3)), bytes.subarray(at + 1)]),
};

/** Returns a description of the damage. */
function damageRow(buckets: Buckets, random: SeededRandom): string {
  const bucket = random.below(3) === 0 ? "key" : pick(random, Object.keys(buckets));
  const row = pick(random, buckets[bucket] ?? []);
  const part = row[1].length === 0 || random.below(3) === 0 ? 0 : 1;
  const [name, damage] = pick(random, Object.entries(OF_ROWS));
  // Most of a long value is the user's, and any bytes are right there.
  const { length } = row[part];
  const offset = random.below(Math.min(length, 40));
  const at = random.below(4) === 0 ? length - 1 - offset : offset;

  const description = `${name} at ${at} in the ${part === 0 ? "key" : "value"} of ${bucket} ${row[0].toString("hex")}`;
  row[part] = damage(row[part], at, random);
  return description;
}

/** Returns a description of the damage. */
function damagePage(database: Buffer, random: SeededRandom): string {
  const pageAt = (number: number): Buffer => database.subarray(number * PAGE_BYTES, (number + 1) * PAGE_BYTES);
  const pages = database.length / PAGE_BYTES;
  // The last page has the list of buckets, and all small ones.
  const number = random.below(3) === 0 ? pages - 1 : random.below(pages);
  const page = pageAt(number);
  const usedBytes = page.findLastIndex((byte) => byte !== 0) + 1;
  const at = random.below(pick(random, [usedBytes, Math.min(usedBytes, 400)]));
  const [name, damage] = pick<[string, Damage]>(random, [
    ...Object.entries(IN_PLACE),
    ["a sector of zeros", () => page.fill(0, at - (at % SECTOR_BYTES), at - (at % SECTOR_BYTES) + SECTOR_BYTES)],
    ["the rest of another page", () => page.fill(pageAt(random.below(pages)).subarray(at), at)],
  ]);
  damage(page, at, random);
  return `${name} at ${at} of page ${number}`;
}

/** Returns a description of the damage. */
async function writeDamaged(file: string, random: SeededRandom): Promise<string> {
  const buckets = fullBuckets({ rounds: ROUNDS, hasAuth: random.below(2) === 0 });
  let description = random.below(3) === 0 ? undefined : damageRow(buckets, random);
  await writeBuckets(file, buckets);
  changeBytes(file, (database) => {
    description ??= damagePage(database, random);
  });
  return description as string;
}

/** Resolves once etcd serves, and has finished the compaction of its start, or once it has died. */
async function launch(dataDir: string): Promise<Member> {
  const flags = ["--heartbeat-interval=2", "--election-timeout=10", "--unsafe-no-fsync"];
  const member = await Member.launch({ bin: realBin as string, dataDir, flags });
  const logs = (text: string): boolean => member.log.includes(text);
  const isCompacting = (): boolean => logs("resume scheduled compaction") && !logs("finished scheduled compaction");
  await until("etcd serves or dies", () => !member.isRunning || (logs("serving client traffic") && !isCompacting()));
  return member;
}

/** Returns the number of keys, or undefined if authentication or an alarm makes etcd refuse the read. */
async function expectToServe(dataDir: string, damage: string): Promise<number | undefined> {
  await using member = await launch(dataDir);
  const post = async (call: string, request: object, token?: string) => {
    const options = { method: "POST", timeout: 30_000, headers: token ? { authorization: token } : {} };
    const { text } = await httpRequest(`${member.clientUrl}/v3/${call}`, options, JSON.stringify(request)).catch(
      (error: unknown) => expect.fail(`${damage}: ${call}: ${error}\n${member.log.slice(-3000)}`),
    );
    return JSON.parse(text) as { token?: string; message?: string; count?: string };
  };

  const refusal = /^$|^etcdserver: (?:auth|user name|permission|invalid auth|revision of auth|corrupt cluster)|^auth: /;
  const app = await post("auth/authenticate", { name: "app", password: PASSWORD });
  const root = await post("auth/authenticate", { name: "root", password: PASSWORD });
  const read = await post("kv/range", { key: "AA==", range_end: "AA==" }, root.token);
  for (const { message = "" } of [app, root, read]) expect(message, damage).toMatch(refusal);
  return read.message === undefined ? Number(read.count ?? 0) : undefined;
}

/** Returns the text of the refusal, if there is one. */
const refusalOf = (options: RestoreOptions): Promise<string | undefined> =>
  restoreSnapshot(options).then(
    () => undefined,
    (error: unknown) => (error instanceof OfflineError ? error.message : Promise.reject(error)),
  );

const optionsIn = (folder: string, more: Partial<RestoreOptions> = {}): RestoreOptions =>
  restoreOptions(folder, {
    backend: "bbolt",
    name: "default",
    initialCluster: `default=${PEER_URL}`,
    initialAdvertisePeerUrls: PEER_URL,
    ...more,
  });

/** The refusal was needed, if a restore without the check gives a member that dies at its start. */
async function expectFatal({ snapshotPath, dataDir, bumpRevision }: RestoreOptions, damage: string): Promise<string> {
  const bump = bumpRevision > 0n ? [`--bump-revision=${bumpRevision}`, "--mark-compacted"] : [];
  const words = ["snapshot", "restore", snapshotPath, `--data-dir=${dataDir}-unchecked`, ...bump];
  const { code } = await run("etcdutl", words, { bin: UNCHECKED_BIN });
  if (code !== 0) return "also refused without the check";
  await using member = await launch(`${dataDir}-unchecked`);
  expect(member.isRunning, `${damage}: etcd starts`).toBe(false);
  return "fatal without the check";
}

/** Returns the outcome. */
async function trySeed(seed: number, folder: string): Promise<string> {
  const random = new SeededRandom(seed);
  const isBumped = random.below(4) === 0;
  const bump = isBumped ? { bumpRevision: 1000n, markCompacted: true } : {};
  const options = optionsIn(folder, { ...bump, skipHashCheck: random.below(4) === 0 });
  const { snapshotPath, dataDir } = options;
  const damage = await writeDamaged(snapshotPath, random);

  const ofDryRun = await refusalOf({ ...options, isDryRun: true });
  const refusal = await refusalOf(options);
  expect(ofDryRun, damage).toBe(refusal);
  if (refusal === undefined) {
    const keys = await expectToServe(dataDir, damage);
    return keys === undefined ? "served, with a refused read" : "served";
  }
  expect(fs.existsSync(path.join(dataDir, "member")), damage).toBe(false);
  const context = `${damage}: ${refusal}`;
  if (!refusal.includes("etcd would not start")) {
    // etcd's own tool copies a damaged tree, and etcd may then serve a part of it.
    return `refused for a page${UNCHECKED_BIN === realBin ? "" : `, ${await expectFatal(options, context)}`}`;
  }

  const fault = await Promise.try(() => snapshotStatus(snapshotPath).fault).catch(String);
  expect(fault, context).toBeDefined();
  expect((await verifyDatabaseFile(snapshotPath)).verdict, context).toBe("lost");

  const output = path.join(folder, "salvaged.db");
  await salvage({ source: snapshotPath, output });
  expect(await refusalOf({ ...options, snapshotPath: output }), context).toBeUndefined();
  await expectToServe(dataDir, `salvage of ${context}`);

  return `refused for a row, ${await expectFatal(options, context)}`;
}

describe.skipIf(!realBin)("with the real etcd", () => {
  it.for(SEEDS)("a restore refuses a damaged snapshot, or etcd serves it (seed %i)", async (seed, { annotate }) => {
    using folder = temporaryFolder("damaged");
    await annotate(await trySeed(seed, folder.path));
  });

  it("etcd serves all keys of a snapshot with damaged revision keys, after a login", async () => {
    using folder = temporaryFolder("damaged");
    const options = optionsIn(folder.path);
    const buckets = fullBuckets({ rounds: 2, hasAuth: true });
    for (const [key] of buckets["key"]?.slice(1, 4) ?? []) key[key.length === 18 ? 17 : 8] = 0x7f;
    await writeBuckets(options.snapshotPath, buckets);

    await restoreSnapshot(options);
    expect(await expectToServe(options.dataDir, "odd keys")).toBe(4);
  });

  it("the printed salvage leads from a refused snapshot to a member that serves the other keys", async () => {
    using folder = temporaryFolder("damaged");
    const cwd = folder.path;
    await writeBuckets(path.join(cwd, "s.db"), fullBuckets({ rounds: ROUNDS }));
    changeBytes(path.join(cwd, "s.db"), (database) => database.writeUInt16BE(0, database.indexOf("/leased/17") - 2));

    const refused = await runInstalled("etcdutl", ["snapshot", "restore", "s.db", "--data-dir=data"], { cwd });
    expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining("etcd would not start") });
    await followAdvice(refused.stderr, { cwd, exitCodes: [20] });
    await must("etcdutl", ["snapshot", "restore", "salvaged.db", "--data-dir=data"], { cwd });
    expect(await expectToServe(path.join(cwd, "data"), "salvaged")).toBe(3 + ROUNDS - 1);
  });
});

/** Salvages members that have a random past and no damage. ETCD_TS_PASTS sets their number. */
import fs from "node:fs";
import path from "node:path";
import { salvage } from "@etcd-ts/server/salvage";
import { expect, it } from "vitest";
import { SEED } from "../../seed.ts";
import { allocateMembers, type MemberConfig } from "../harness/cluster.ts";
import { must, ourBin, realBin, temporaryFolder } from "../harness/processes.ts";
import { Random } from "../harness/traffic.ts";
import { describePair } from "./aged-member.ts";
import { addUsers, Life, restore, STEPS, type Step } from "./pasts.ts";
import { readSnapshot } from "./snapshot-state.ts";

const PASTS = Number(process.env["ETCD_TS_PASTS"] || 1);
const BINS = realBin ? [realBin, realBin, ourBin] : [ourBin];
const LIVES = 4;
const PAGE_BYTES = 4096;
/** The rest of a file is preallocated. */
const USED_BYTES_MAX = 8 * 2 ** 20;

type Files = Map<string, Buffer>;
type Served = Awaited<ReturnType<Life["served"]>>;

function filesOf(dataDir: string): Files {
  const files: Files = new Map();
  for (const name of fs.readdirSync(dataDir, { recursive: true, encoding: "utf8" })) {
    const file = path.join(dataDir, name);
    if (name.endsWith(".tmp") || !fs.statSync(file).isFile()) continue;
    const fd = fs.openSync(file, "r");
    const bytes = Buffer.allocUnsafe(USED_BYTES_MAX);
    files.set(name, bytes.subarray(0, fs.readSync(fd, bytes)));
    fs.closeSync(fd);
  }
  return files;
}

/** Returns what a kill would leave. */
function frozenFilesOf({ member }: Life): Files {
  member.process.kill("SIGSTOP");
  const files = filesOf(member.dataDir);
  member.process.kill("SIGCONT");
  return files;
}

/** bbolt writes its meta page last. Returns undefined unless it has made one commit between the two times. */
function inCommit(before: Files, after: Files): Files | undefined {
  const name = "member/snap/db";
  const [old, now] = [before.get(name), after.get(name)];
  const commitOf = (bytes: Buffer) => Math.max(bytes.readUInt32LE(64), bytes.readUInt32LE(PAGE_BYTES + 64));
  if (!old || !now || commitOf(now) !== commitOf(old) + 1) return undefined;
  return new Map(after).set(name, Buffer.concat([old.subarray(0, 2 * PAGE_BYTES), now.subarray(2 * PAGE_BYTES)]));
}

async function expectExact(files: Files, { state, revision }: Served, past: readonly string[]): Promise<void> {
  using folder = temporaryFolder("intact");
  const source = path.join(folder.path, "data");
  const output = path.join(folder.path, "out.db");
  for (const [name, bytes] of files) {
    fs.mkdirSync(path.dirname(path.join(source, name)), { recursive: true });
    fs.writeFileSync(path.join(source, name), bytes);
  }

  const about = past.join(" ");
  const found = await salvage({ source, output });
  expect(found, about).toMatchObject({ doubts: [], damage: [], isTreeStale: false, revision });
  const pairs = [...readSnapshot(output).pairs].map(([key, pair]) => [key, describePair(pair)] as const);
  expect(new Map(pairs), about).toEqual(state);
}

it.for(Array.from({ length: PASTS }, (_, i) => SEED * 1000 + i))(
  "salvage returns exactly the keys of a member that was stopped or killed, and has no doubt: past %i",
  { timeout: 300_000 },
  async (seed) => {
    using folder = temporaryFolder("past");
    const random = new Random(seed);
    const [config] = (await allocateMembers(folder.path, [ourBin])) as [MemberConfig];
    const { dataDir } = config;
    const nameOf = (bin: string) => (bin === ourBin ? "etcd-ts" : "etcd");
    const past: string[] = [];
    for (let number = 0; number < LIVES; number++) {
      const bin = random.pick(BINS);
      if (bin !== ourBin && fs.existsSync(`${dataDir}/member/snap/db.lmdb`))
        await must("etcdutl", ["migrate", `--data-dir=${dataDir}`, "--to=bbolt"]);
      await using life = await Life.begin({ ...config, bin }, random);
      past.push(`| ${nameOf(bin)}:`);

      // With few kinds of steps, a member may have no write whose value is new.
      const all = Object.keys(STEPS) as Step[];
      const kinds = number === 0 ? all : Array.from({ length: random.pick([2, 4, 20]) }, () => random.pick(all));
      const take = async (steps: readonly Step[]) => {
        past.push(...steps);
        for (const step of steps) await STEPS[step](life);
      };
      const takeSome = (count: number) => take(Array.from({ length: count }, () => random.pick(kinds)));
      if (number === 0) {
        await addUsers(life);
        await take(["fill", "grant", "grant", "campaign", "repeat", "repeat", "deleteOldest", "createDefaults"]);
      }
      for (const count of [1, 4, 12]) {
        await takeSome(count);
        const served = await life.served();
        const killed = frozenFilesOf(life);
        await expectExact(killed, served, [...past, "KILL"]);
        await take(["commit"]);
        const unfinished = inCommit(killed, frozenFilesOf(life));
        if (unfinished) await expectExact(unfinished, served, [...past, "UNFINISHED"]);
      }

      const served = await life.served();
      const snapshot = path.join(folder.path, `${number}.db`);
      await fs.promises.writeFile(snapshot, life.client.maintenance.snapshot());
      await life.member.stop();
      await expectExact(filesOf(dataDir), served, [...past, "STOP"]);
      if (number === LIVES - 1 || (number > 0 && random.below(3) === 0)) continue;
      const tool = random.pick(BINS);
      const flags = random.pick([[], [], ["--bump-revision=1000", "--mark-compacted"]]);
      past.push(`| restore by ${nameOf(tool)}`, ...flags);
      await restore(snapshot, config, tool, flags);
    }
  },
);

it.for([
  ["etcd", [], realBin],
  ["etcd-ts", ["write", "write"], ourBin],
] as const)(
  "salvage takes nothing from the old cluster after etcd's restore, if %s runs on it",
  async ([, steps, bin], { skip }) => {
    if (!realBin || !bin) return skip();
    using folder = temporaryFolder("past");
    const [config] = (await allocateMembers(folder.path, [realBin])) as [MemberConfig];
    await using old = await Life.begin(config, new Random(SEED));
    for (let i = 0; i < 20; i++) await old.fill();
    await STEPS.deleteNewest(old);
    for (let i = 0; i < 3; i++) await old.commit();

    // A member goes on writing to its free pages while it sends them.
    const snapshot = path.join(folder.path, "backup.db");
    let writes = steps.length > 0 ? 0 : 5;
    for await (const bytes of old.client.maintenance.snapshot()) {
      fs.appendFileSync(snapshot, bytes);
      if (writes-- > 0) await STEPS.write(old).then(old.commit);
    }
    await old.member.kill();
    await restore(snapshot, config, realBin, []);

    await using life = await Life.begin({ ...config, bin }, new Random(SEED + 1));
    for (const step of steps) await STEPS[step](life);
    await expectExact(frozenFilesOf(life), await life.served(), steps);
  },
);

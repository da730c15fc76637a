/**
 * A seeded year beside the real etcd, with wipes, restores, steps of the clock, new users, large deletions, kills and
 * prunes. Each prune must leave what it promises, and every revision that is listed in the end must restore key for key.
 *
 * ETCD_TS_YEAR_STEPS sets into how many steps the year is cut, and ETCD_TS_SEED the seed.
 */
import fs from "node:fs";
import path from "node:path";
import { DAY_MS, HOUR_MS, Repository, readCatalog } from "@etcd-ts/backup";
import { type Client, connect, putOp } from "@etcd-ts/client";
import { afterEach, expect, it, vi } from "vitest";
import { SeededRandom } from "../../../packages/server/src/lib/testing/seeded-random.ts";
import { freePort, Member, must, realBin, temporaryFolder, until } from "../harness/processes.ts";
import { Backup, exported, type Range, rangesOf, ShiftedClock, tools } from "./harness.ts";
import { hasMinio, s3Env, startMinio } from "./s3-services.ts";

const STEPS = Number(process.env["ETCD_TS_YEAR_STEPS"] ?? 9);
const SEED = Number(process.env["ETCD_TS_SEED"] ?? 1);
const [WITHIN_DAYS, MONTHS] = [45, 3];
const EVENTS = ["wipe", "restore", "back", "ahead", "user", "deletion", "kill", "compaction"] as const;

/** One cluster, from its creation to its loss: the keys of each revision. */
type Life = Map<number, Record<string, string>>;

interface Mark {
  readonly timeMs: number;
  readonly chain: number;
  readonly revision: number;
  readonly users: readonly string[];
  /** Otherwise the last change may have arrived just after `timeMs`. */
  readonly isTimeExact: boolean;
}

class Year implements AsyncDisposable {
  readonly #random = new SeededRandom(SEED);
  readonly #clock: ShiftedClock;
  readonly #env: Record<string, string>;
  readonly #folder: string;
  readonly #location: string;
  readonly #lives = new Map<number, Life>();
  readonly #marks: Mark[] = [];
  /** The last moments of lost clusters. */
  readonly #ends: Mark[] = [];
  #life: Life = new Map();
  #ports: { clientPort: number; peerPort: number } | undefined;
  #member: Member | undefined;
  #client!: Client;
  #backup: Backup | undefined;

  constructor(folder: string, location: string, env: Record<string, string>) {
    [this.#folder, this.#location, this.#clock] = [folder, location, new ShiftedClock(folder)];
    this.#env = { ...env, ...this.#clock.env, TZ: "UTC" };
    // S3 takes a request only within 15 minutes of its own time, so the client also has to adapt to that.
    this.#clock.step(Date.UTC(2025, 0, 2, 12) - Date.now());
  }

  #run(program: "etcdctl" | "etcdutl", ...args: string[]) {
    return must(program, args, { bin: tools, env: this.#env });
  }

  async #newCluster(from?: Mark): Promise<void> {
    const dataDir = path.join(this.#folder, "data");
    this.#client?.close();
    await this.#member?.kill();
    fs.rmSync(dataDir, { recursive: true, force: true });
    if (from) {
      const moment = [`--chain=${from.chain}`, `--to-revision=${from.revision}`];
      const token = `--initial-cluster-token=${this.#marks.length}`;
      await this.#run("etcdutl", "snapshot", "restore", this.#location, ...moment, token, "--data-dir", dataDir);
    }
    this.#ports ??= { clientPort: await freePort(), peerPort: await freePort() };
    const flags = ["--max-txn-ops=2000", "--heartbeat-interval=20", "--election-timeout=100"];
    this.#member = await Member.start({ dataDir, bin: realBin!, flags, ...this.#ports });
    this.#client = await connect({ endpoints: this.#member.endpoint });
    this.#life = new Map();
    const revision = await this.#note();
    if (!from) return;
    const { users } = await this.#client.auth.userList();
    expect([this.#life.get(revision), users]).toEqual([this.#lives.get(from.chain)!.get(from.revision), from.users]);
  }

  /** Call it after each write. */
  async #note(): Promise<number> {
    const { header, kvs } = await this.#client.kv.get("", { prefix: true });
    this.#life.set(header!.revision, Object.fromEntries(kvs.map(({ key, value }) => [text(key), text(value)])));
    return header!.revision;
  }

  async #put(): Promise<void> {
    await this.#client.put(`/k/${this.#random.below(6)}`, `${this.#random.below(1e9)}`);
    await this.#note();
  }

  /** Waits until the present can be restored, and notes it. */
  async #mark(): Promise<void> {
    const args = [this.#location, "--endpoints", this.#member!.endpoint, "--flush-interval=50ms"];
    this.#backup ??= new Backup(args, this.#env);
    const { authRevision } = await this.#client.auth.status();
    const revision = Math.max(...this.#life.keys());
    const { chain, periods, bases } = await until("the present can be restored", async () => {
      const span = (await readCatalog(await Repository.open({ location: this.#location }))).spans.at(-1)!;
      const base = span.bases.at(-1)!;
      const isOwn = (this.#lives.get(span.chain) ?? this.#life) === this.#life;
      const isNow = Math.abs(base.timeMs - this.#clock.now()) < HOUR_MS;
      return isOwn && isNow && base.auth.endsWith(` ${authRevision}`) && span.lastRevision === revision && span;
    }).catch((error: unknown) => Promise.reject(new Error(this.#backup!.log, { cause: error })));
    this.#lives.set(chain, this.#life);
    const { users } = await this.#client.auth.userList();
    const isTimeExact = bases.at(-1)!.revision === revision;
    this.#marks.push({ timeMs: periods.at(-1)!.untilMs, chain, revision, users, isTimeExact });
  }

  async #stop(signal: NodeJS.Signals): Promise<void> {
    await this.#backup?.end(signal);
    this.#backup = undefined;
  }

  async #happen(event: (typeof EVENTS)[number]): Promise<void> {
    if (event === "wipe" || event === "restore") {
      const ranges = await this.#ranges();
      const listed = this.#marks.filter((mark) => hasRevision(ranges, mark));
      this.#ends.push(this.#marks.at(-1)!);
      await this.#newCluster(event === "restore" ? listed[this.#random.below(listed.length)] : undefined);
    } else if (event === "back") this.#clock.step(-3 * HOUR_MS);
    else if (event === "ahead") {
      this.#clock.step(400 * DAY_MS);
      await this.#mark();
      await this.#prune();
      this.#clock.step(-400 * DAY_MS + 2 * HOUR_MS);
    } else if (event === "user") {
      await this.#client.auth.userAdd(`user-${this.#marks.length}`, "secret");
      await this.#put();
    } else if (event === "deletion") {
      const puts = Array.from({ length: 2000 }, (_, n) => putOp(`/many/${String(n).padStart(200, "0")}`, "v"));
      await this.#client.kv
        .txn()
        .then(...puts)
        .commit();
      await this.#note();
      await this.#client.deleteAll("/many/");
      await this.#note();
    } else {
      await this.#stop("SIGKILL");
      await this.#put();
      await this.#put();
      if (event === "compaction") await this.#client.kv.compact(await this.#note());
    }
  }

  #ranges(): Promise<Range[]> {
    return rangesOf(this.#location, this.#env);
  }

  async #prune(): Promise<void> {
    const before = await this.#ranges();
    const nowMs = this.#clock.now();
    const past = this.#marks.filter((mark) => mark.timeMs <= nowMs && hasRevision(before, mark));
    const lastOfMonths = new Map(past.map((mark) => [new Date(mark.timeMs).toISOString().substring(0, 7), mark]));
    const promised = [
      ...past.filter(({ timeMs }) => timeMs >= nowMs - WITHIN_DAYS * DAY_MS),
      ...[...lastOfMonths]
        .sort(([a], [b]) => b.localeCompare(a))
        .slice(0, MONTHS)
        .map(([, mark]) => mark),
      ...this.#ends,
    ];
    await this.#run(
      "etcdctl",
      "backup",
      "prune",
      this.#location,
      `--keep-within=${WITHIN_DAYS}d`,
      `--keep-monthly=${MONTHS}`,
    );
    const after = await this.#ranges();
    expect(
      promised.filter((mark) => !hasRevision(after, mark) || (hasTime(before, mark) && !hasTime(after, mark))),
    ).toEqual([]);
  }

  async live(): Promise<void> {
    await this.#newCluster();
    await this.#mark();
    let events: (typeof EVENTS)[number][] = [];
    for (let step = 0; step < STEPS; step++) {
      // Time passes between two runs; a running backup would rightly take it for a jump of its clock.
      await this.#stop("SIGTERM");
      this.#clock.step(Math.ceil(365 / STEPS) * DAY_MS);
      await this.#put();
      await this.#mark();
      if (events.length === 0) events = [...EVENTS];
      await this.#happen(events.splice(this.#random.below(events.length), 1)[0]!);
      await this.#mark();
      if (step % 2 === 0) await this.#prune();
    }
    await this.#stop("SIGTERM");
  }

  async check(): Promise<void> {
    const ranges = await this.#ranges();
    expect(this.#marks.filter((mark) => !hasRevision(ranges, mark))).not.toEqual([]);
    const compare = async (chain: number, revision: number, ...moment: string[]) =>
      expect(await exported([this.#location, ...moment], this.#env), moment.join()).toEqual(
        this.#lives.get(chain)!.get(revision),
      );
    for (const { chain, firstRevision, lastRevision } of ranges) {
      for (let revision = firstRevision; revision <= lastRevision; revision++) {
        await compare(chain, revision, `--chain=${chain}`, `--to-revision=${revision}`);
      }
    }
    const timed = this.#marks.filter((mark) => mark.isTimeExact && hasTime(ranges, mark));
    expect(timed).not.toEqual([]);
    for (const { chain, revision, timeMs } of timed) await compare(chain, revision, `--to-time=@${timeMs / 1000}`);
    expect(await this.#run("etcdutl", "verify", this.#location)).toMatch(/clean\n$/);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#stop("SIGKILL");
    this.#client?.close();
    await this.#member?.kill();
  }
}

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();
const hasRevision = (ranges: readonly Range[], { chain, revision }: Mark): boolean =>
  ranges.some((range) => range.chain === chain && range.firstRevision <= revision && revision <= range.lastRevision);
const hasTime = (ranges: readonly Range[], { timeMs }: Mark): boolean =>
  ranges.some(({ times }) => times.some(({ from, to }) => Date.parse(from) <= timeMs && timeMs <= Date.parse(to)));

afterEach(() => vi.unstubAllEnvs());

it.skipIf(!realBin)(
  "a year in a directory keeps what it promises, and restores what it lists",
  { timeout: 3_600_000 },
  async () => {
    using folder = temporaryFolder("year");
    await using year = new Year(folder.path, path.join(folder.path, "repository"), {});
    await year.live();
    await year.check();
  },
);

it.skipIf(!realBin || !hasMinio)(
  "a year on MinIO keeps what it promises, and restores what it lists",
  { timeout: 3_600_000 },
  async () => {
    using folder = temporaryFolder("year");
    await using minio = await startMinio(folder.path);
    const env = s3Env(minio.port);
    for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
    await using year = new Year(folder.path, "s3://backups/etcd", env);
    await year.live();
    await year.check();
  },
);

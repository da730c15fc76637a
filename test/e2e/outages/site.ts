/** Three machines with the real etcd, and the fates that an outage has for them. */
import fs from "node:fs";
import type { Random } from "../../../packages/server/src/lib/random.ts";
import { allocateMembers, launchAt, type MemberConfig } from "../harness/cluster.ts";
import { httpRequest, type Member, must, realBin, temporaryFolder, until } from "../harness/processes.ts";

export const FATES = ["intact", "gone", "damaged", "removed", "empty disk", "restored alone"] as const;
export type Fate = (typeof FATES)[number];

export interface Machine extends MemberConfig {
  readonly url: string;
  member?: Member;
  /** Its settings beyond those of the first start. */
  flags: string[];
  /** The acknowledged writes on its disk, while that is sound. */
  has: Set<string>;
}

const bin = String(realBin);
/** Without the strict check, etcd takes changes of members in its first five seconds. */
export const QUICK = [
  "--unsafe-no-fsync",
  "--heartbeat-interval=30",
  "--election-timeout=300",
  "--strict-reconfig-check=false",
];

export async function call(url: string, method: string, request: object = {}) {
  const { status, text } = await httpRequest(`${url}/v3/${method}`, { method: "POST" }, JSON.stringify(request));
  if (status !== 200) throw new Error(text);
  return JSON.parse(text);
}

export async function keysAt(url: string): Promise<string[]> {
  const range = { key: btoa("/"), range_end: btoa("0"), keys_only: true };
  const { kvs = [] } = await until(`${url} lists its keys`, () => call(url, "kv/range", range));
  return kvs.map(({ key }: { key: string }) => atob(key));
}

const put = ({ url }: Machine, key: string) => call(url, "kv/put", { key: btoa(key), value: btoa(key.repeat(50)) });

export class Site implements AsyncDisposable {
  readonly #folder = temporaryFolder("outage");
  readonly cwd = this.#folder.path;
  all: Machine[] = [];

  static async create(count = 3): Promise<Site> {
    const site = new Site();
    const configs = await allocateMembers(site.cwd, Array(count).fill(bin));
    site.all = configs.map((config) => ({
      ...config,
      url: `http://127.0.0.1:${config.clientPort}`,
      flags: [],
      has: new Set(),
    }));
    return site;
  }

  async launch(machine: Machine, ...flags: string[]): Promise<Member> {
    machine.member = await launchAt(machine, this.all, [...QUICK, ...machine.flags, ...flags]);
    return machine.member;
  }

  async start(some = this.all): Promise<void> {
    for (const machine of some) await this.launch(machine);
    await Promise.all(some.map(({ member }) => member?.ready()));
  }

  async kill(some = this.all): Promise<void> {
    await Promise.all(some.map(({ member }) => member?.kill()));
  }

  /** Returns when each of these members has the keys on its disk. */
  async write(some: readonly Machine[], prefix: string, count: number): Promise<void> {
    for (let i = 0; i < count; i++) await until("a write succeeds", () => put(some[0] as Machine, `/${prefix}/${i}`));
    for (const machine of some) machine.has = new Set(await keysAt(machine.url));
    // etcd applies an entry while it writes it, but writes it before the next one.
    for (const machine of some) await until("a write succeeds", () => put(machine, "barrier"));
  }

  wipe(machine: Machine): void {
    fs.rmSync(machine.dataDir, { recursive: true, force: true });
    fs.mkdirSync(machine.dataDir, 0o700);
    machine.has = new Set();
  }

  async saveBackup({ url }: Machine): Promise<void> {
    const words = [`--endpoints=${url}`, "snapshot", "save", "backup.db"];
    await until("a snapshot is saved", () => must("etcdctl", words, { bin, cwd: this.cwd }));
  }

  /** Restores with etcd's own tool, which does not raise the revision. */
  async restore(machine: Machine, cluster: readonly Machine[], token: string): Promise<void> {
    this.wipe(machine);
    const flags = [
      `--data-dir=${machine.dataDir}`,
      `--name=${machine.name}`,
      `--initial-advertise-peer-urls=${machine.peerUrl}`,
      `--initial-cluster=${cluster.map(({ name, peerUrl }) => `${name}=${peerUrl}`)}`,
      `--initial-cluster-token=${token}`,
    ];
    await must("etcdutl", ["snapshot", "restore", "backup.db", ...flags], { bin, cwd: this.cwd });
  }

  /** Removes a member, which then stops by itself. */
  async remove(machine: Machine, { url }: Machine): Promise<void> {
    await until("the member is removed", async () => {
      const { members } = await call(url, "cluster/member/list");
      const listed = members.find(({ peerURLs }: { peerURLs: string[] }) => peerURLs.includes(machine.peerUrl));
      if (listed) await call(url, "cluster/member/remove", { ID: listed.ID });
      return !listed;
    });
    await machine.member?.ended();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
    this.#folder[Symbol.dispose]();
  }
}

export function overwrite(file: string, at: number, length: number): void {
  const descriptor = fs.openSync(file, "r+");
  fs.writeSync(descriptor, Buffer.alloc(length, 0xa5), 0, length, at);
  fs.closeSync(descriptor);
}

export const databaseOf = ({ dataDir }: Machine): string => `${dataDir}/member/snap/db`;
export const segmentOf = ({ dataDir }: Machine): string =>
  `${dataDir}/member/wal/0000000000000000-0000000000000000.wal`;

const DAMAGES: readonly ((machine: Machine) => void)[] = [
  (machine) => overwrite(databaseOf(machine), 0, 8192),
  (machine) => fs.truncateSync(databaseOf(machine), 8192),
  (machine) => overwrite(segmentOf(machine), 2500, 200),
];

/** Gives the cluster a backup, perhaps a restore, and a lost leader. */
async function livePast(site: Site, random: Random): Promise<void> {
  const { all } = site;
  await site.start();
  await site.write(all, "first", 10);
  await site.saveBackup(all[0] as Machine);
  // A cluster that was never restored has the IDs that a start on empty disks leads to.
  if (random.below(3) === 0) {
    await site.kill();
    for (const machine of all) await site.restore(machine, all, "past");
    await site.start();
  }
  const statuses = await until("all answer", () => Promise.all(all.map(({ url }) => call(url, "maintenance/status"))));
  const leaders = all.filter((_, i) => statuses[i].leader === statuses[i].header.member_id);
  await site.kill(leaders);
  await site.start(leaders);
  await site.write(all, "second", 10);
}

/** etcd has stopped, serves, or keeps failing to find a quorum. */
const isSettled = ({ isRunning, log }: Member): boolean =>
  !isRunning ||
  /ready to serve client|failed to publish/.test(log) ||
  log.split("is starting a new election").length > 3;

/** Ends with etcd started on each machine that is left, and with a client that writes wherever it can. */
export async function stageOutage(site: Site, fates: readonly Fate[], random: Random): Promise<void> {
  const { all } = site;
  const having = (fate: Fate): Machine[] => all.filter((_, i) => fates[i] === fate);
  await livePast(site, random);
  const removed = having("removed").slice(0, all.length - 1);
  const running = all.filter((machine) => !removed.includes(machine));
  for (const machine of removed) await site.remove(machine, running[0] as Machine);
  if (removed.length === 0 && random.below(2) === 0) await site.kill(running.splice(random.below(all.length), 1));
  await site.write(running, "last", 5);
  await site.kill();
  for (const machine of [...having("gone"), ...having("empty disk")]) site.wipe(machine);
  for (const machine of having("gone")) fs.rmdirSync(machine.dataDir);
  for (const machine of having("damaged")) {
    DAMAGES[random.below(DAMAGES.length)]?.(machine);
    machine.has = new Set();
  }
  for (const machine of having("restored alone")) {
    await site.restore(machine, [machine], "alone");
    await site.start([machine]);
    await site.write([machine], `since/${machine.name}`, 1 + random.below(30));
    await site.kill([machine]);
  }
  const left = all.filter(({ dataDir }) => fs.existsSync(dataDir));
  for (const machine of left) machine.flags = [`--initial-cluster-state=${random.below(3) ? "new" : "existing"}`];
  // Machines with empty disks found a cluster only if no peer tells them of the old one.
  const isEmptyFirst = random.below(2) === 0;
  for (const isEmpty of [isEmptyFirst, !isEmptyFirst]) {
    const group = left.filter((machine) => having("empty disk").includes(machine) === isEmpty);
    const members = await Promise.all(group.map((machine) => site.launch(machine)));
    await until("etcd has started or failed", () => members.every(isSettled));
  }
  const served = left.filter(({ member }) => member?.isRunning && member.log.includes("ready to serve client"));
  for (const machine of random.below(2) === 0 ? served : []) {
    const key = `/live/${machine.name}`;
    await put(machine, key)
      .then(() => put(machine, "barrier"))
      .then(
        () => machine.has.add(key),
        () => {},
      );
  }
}

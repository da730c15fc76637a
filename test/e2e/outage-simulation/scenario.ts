/** One seed: a cluster has accidents, and an operator follows the advice of `cluster doctor` until it is healthy. */
import assert from "node:assert/strict";
import fs from "node:fs";
import type { Outcome } from "../../../packages/etcdctl/src/testing/harness.ts";
import { SeededRandom } from "../../../packages/server/src/lib/testing/seeded-random.ts";
import { ConfChangeType } from "../../../packages/server/src/pb/raftpb.ts";
import { HARMLESS, LOSSES, OTHERS, type Stage } from "./accidents.ts";
import { type Disk, lastTermOf, provenIndexOf, writeOf } from "./member.ts";
import { changeMembers, leaderAt } from "./tools.ts";
import { type Server, World } from "./world.ts";

const STEPS_MAX = 6;
const ACCIDENTS = { ...HARMLESS, ...LOSSES, ...OTHERS };
/** The ways in which a step says that it may drop writes of an examined host. */
const ANNOUNCED =
  /may have writes that the (?:other members|cluster) lack|give up the writes|Writes that only .* may have|may lack keys|may overwrite writes/;

/** Any file can stand for the backup, because the hosts look up its content. */
const BACKUP = `${import.meta.dirname}/testdata/backup.txt`;

interface Advice {
  readonly kind: string;
  readonly text: string;
  readonly commands: readonly string[];
}

function writesOn(disk: Disk | undefined, upTo = Number.POSITIVE_INFINITY): number[] {
  if (!disk) return [];
  const logged = disk.entries.flatMap((entry) => (entry.index <= upTo ? (writeOf(entry) ?? []) : []));
  return [...(disk.isDamaged ? [] : disk.db.rows.map(({ write }) => write)), ...logged];
}

class Scenario {
  readonly lines: string[] = [];
  readonly #world: World;
  readonly #stage: Stage;
  /** The hosts that the operator lists. */
  #hosts: string[] = [];
  #env: Record<string, string> = {};
  /** Acknowledged writes that an examined host has had, and of whose loss no step has warned. */
  readonly #expected = new Set<number>();
  readonly #givenUp = new Set<number>();
  #interruptions = 0;
  #hasPendingChange = false;

  constructor(seed: number) {
    const random = new SeededRandom(seed);
    const count = [1, 3, 3, 3, 3, 3, 5, 5][random.below(8)];
    const world = new World([..."abcde"].slice(0, count), random);
    const version = random.below(3) === 0 ? "3.5.16" : "3.5.30";
    for (const host of world.hosts.values()) host.version = version;
    world.settle();
    world.write(2);
    this.#world = world;
    world.snapshots.set(fs.readFileSync(BACKUP, "utf8"), (world.server("a").disk as Disk).db);
    this.#stage = {
      world,
      backups: new Map([...world.servers.values()].map((server) => [server, { ...(server.disk as Disk) }])),
    };
    world.write(random.below(5));
    this.lines.push(`${count} members of etcd ${version}`);
  }

  #happen(name: string): void {
    const world = this.#world;
    try {
      const hit = ACCIDENTS[name]?.(this.#stage) ?? [];
      this.lines.push(`accident: ${name} ${hit.map(({ host }) => host.address).join(" ")}`);
    } catch (error) {
      // etcd refuses a change of the members without a quorum.
      if (!String(error).includes("etcdserver:")) throw error;
      this.#hasPendingChange = true;
    }
    world.settle();
    world.write(world.random.below(4));
  }

  get #examined(): Server[] {
    const servers = this.#hosts.map((name) => this.#world.server(name));
    return servers.filter(({ host }) => host.login === "works");
  }

  /** Returns the acknowledged writes that an examined host can read. */
  #readable(): Set<number> {
    const disks = this.#examined.flatMap(({ disk, unmounted }) => [disk ?? [], unmounted ?? []].flat());
    // Nothing tells such a write from one that was never committed, which a later leader has rightly overwritten.
    const isOverruled = (write: number, disk: Disk): boolean => {
      const entry = disk.entries.find((each) => writeOf(each) === write);
      const overrules = (other: Disk): boolean =>
        other.clusterId === disk.clusterId &&
        lastTermOf(other) > (entry?.term ?? 0) &&
        !writesOn(other).includes(write);
      const lacking = disks.filter((other) => other.clusterId === disk.clusterId && !writesOn(other).includes(write));
      // So it is if only a damaged database shows the commit, and a majority has been rolled back.
      const isOutvoted =
        disk.isDamaged && 2 * lacking.length > disk.db.members.filter((each) => !each.isLearner).length;
      return entry !== undefined && entry.index > provenIndexOf(disk) && (disks.some(overrules) || isOutvoted);
    };
    const all = disks.flatMap((disk) => writesOn(disk).filter((write) => !isOverruled(write, disk)));
    return new Set(all).intersection(this.#world.acknowledged);
  }

  #describe(): void {
    for (const [name, { disk, etcd, host }] of this.#world.servers) {
      const state = etcd
        ? `${etcd.isReady ? "ready" : "running"}, follows ${etcd.node.lead.toString(16)}`
        : host.login === "works"
          ? "stopped"
          : "unreachable";
      const log = disk?.entries.map(
        (entry) => `${entry.index}/${entry.term}${writeOf(entry) === undefined ? "" : `=w${writeOf(entry)}`}`,
      );
      const data =
        disk &&
        `${disk.clusterId.toString(16)}/${disk.memberId.toString(16)}, commit ${disk.commit}, applied ${disk.db.index}, log ${log?.join(" ")}, rows ${disk.db.rows.map(({ write }) => write)}, members ${disk.db.members.map(({ id }) => id.toString(16))}`;
      this.lines.push(`  ${name}: ${state}; ${data ?? "no data"}${disk?.isDamaged ? ", damaged" : ""} ${host.journal}`);
    }
  }

  async #run(line: string): Promise<Outcome> {
    const outcome = await this.#world.paste(line, { answer: "y\ny\ny\ny", env: this.#env });
    this.lines.push(`$ ${line}\n${outcome.out}${outcome.err}exit ${outcome.exit}`);
    assert.doesNotMatch(outcome.err, /This is a bug/);
    return outcome;
  }

  async #doctor(): Promise<Advice> {
    const world = this.#world;
    world.work();
    this.#describe();
    for (const write of this.#readable().difference(this.#givenUp)) this.#expected.add(write);
    const events = world.events.length;
    const { exit, out } = await this.#run(`etcdctl cluster doctor -w=json ${this.#hosts.join(" ")}`);
    assert.equal(world.events.length, events, "doctor has changed something");
    const { next } = JSON.parse(out);
    assert.equal(exit === 0, next.kind === "none");
    return next;
  }

  /** Two histories may reach one revision at one index. Only `doctor --hashes` finds that, as the last step says. */
  #differOnlyInHashes(): boolean {
    const countOf = (fact: (etcd: Server["etcd"]) => unknown): number =>
      new Set(this.#examined.map(({ etcd }) => JSON.stringify(fact(etcd)))).size;
    const stateOf = (etcd: Server["etcd"]) => [`${etcd?.node.lead}`, etcd?.disk.commit, etcd?.disk.db.revision];
    return (
      countOf(stateOf) === 1 &&
      countOf((etcd) => etcd?.disk.db.rows) > 1 &&
      !this.lines.join().includes("accident: corrupt")
    );
  }

  /** Exit 0 means one cluster with one leader, in which all members serve. */
  #requireHealthy(): void {
    const members = this.#examined.map(({ etcd }) => etcd);
    const leaders = members.filter((etcd) => etcd?.isLeader);
    const [leader] = leaders;
    assert.ok(leader && leaders.length === 1, "there is not exactly one leader");
    assert.equal(leader.disk.db.members.length, this.#hosts.length, "the members are not the hosts");
    assert.equal(leader.disk.db.accused, undefined, "an alarm is raised");
    for (const etcd of members) {
      assert.ok(etcd?.isReady && etcd.node.lead === leader.disk.memberId, "a member does not serve");
      assert.deepEqual(etcd.disk.db.rows, leader.disk.db.rows, "the members have different data");
    }
    assert.ok(
      this.#examined.every(({ unmounted }) => !unmounted),
      "a disk is not mounted",
    );
  }

  #requireNothingDropped(): void {
    const served = this.#examined
      .flatMap(({ etcd }) => (etcd?.isLeader ? etcd.disk.db.rows : []))
      .map(({ write }) => write);
    assert.deepEqual([...this.#expected.difference(new Set(served))], [], "writes were dropped without a word");
  }

  /** Does what the text asks for before its command. Returns false if it asks for nothing that the operator can do. */
  #repair({ text }: Advice): boolean {
    const world = this.#world;
    if (text.includes("Mount the missing disk")) {
      for (const server of this.#examined.filter(({ unmounted }) => unmounted)) {
        world.stop(server.host);
        // They are set aside, and the advice says to compare them.
        for (const write of writesOn(server.disk)) if (!writesOn(server.unmounted).includes(write)) this.#giveUp(write);
        server.kept.push(...(server.disk ? [server.disk] : []));
        Object.assign(server, { disk: server.unmounted, unmounted: undefined });
        server.host.missingMounts = [];
      }
      return true;
    }
    if (text.includes("--user")) this.#env = { ETCDCTL_USER: "root:secret" };
    for (const [, name = ""] of text.matchAll(/on (\w): systemctl stop etcd/g)) world.stop(world.host(name));
    return /--user|systemctl stop/.test(text);
  }

  #giveUp(write: number): void {
    this.#givenUp.add(write);
    this.#expected.delete(write);
  }

  /** Takes a step that is a call of etcd's API. Returns false for any other. */
  #call(line: string): boolean {
    const world = this.#world;
    const [, command, id = "0"] = /(alarm disarm|member remove) ?(\w*)$/.exec(line) ?? [];
    if (!command) return false;
    const leader = leaderAt(
      world,
      /--endpoints=(\S+)/.exec(line)?.[1]?.split(",") ?? this.#hosts.map((name) => `http://${name}:2379`),
    );
    this.lines.push(`$ ${line}`);
    if (command === "member remove")
      changeMembers(world, leader, ConfChangeType.ConfChangeRemoveNode, BigInt(`0x${id}`), "");
    else leader.propose({ type: "alarm" });
    world.work();
    return true;
  }

  /** Arranges that the next command loses all connections, or gets Ctrl-C, at any of its calls. */
  #planInterruption(): () => boolean {
    const world = this.#world;
    const isCtrlC = world.random.below(3) === 0;
    let left = world.random.below(world.random.below(2) === 0 ? 150 * this.#hosts.length : 40 * this.#hosts.length);
    const lost = {
      test(): boolean {
        if (--left === -1 && isCtrlC) world.interrupt();
        return left < 0 && !isCtrlC;
      },
    };
    for (const host of world.hosts.values()) host.lost = lost;
    return () => {
      for (const host of world.hosts.values()) host.lost = undefined;
      return left < 0;
    };
  }

  /** Until its join, no other listed host may start beside a restored source. */
  #rebootAfter(line: string): void {
    const world = this.#world;
    const listed = this.#examined.filter(({ host }) => line.split(" ").includes(host.address));
    const rebooted = listed.filter(() => world.random.below(2) === 0);
    for (const { host } of rebooted) world.reboot(host.address);
    world.work();
    this.lines.push(`interrupted; rebooted: ${rebooted.map(({ host }) => host.address).join(" ")}`);
    // What etcd does after a reboot is an accident, and no step.
    for (const write of this.#expected.difference(this.#readable())) this.#giveUp(write);
  }

  /** Returns false if it was interrupted. */
  async #take(line: string, advice: Advice): Promise<boolean> {
    const world = this.#world;
    if (this.#call(line)) return true;
    const before = this.#readable();
    // A choice also gives up the writes that the other cluster's later term has overruled since an earlier step.
    const stored = new Set(this.#examined.flatMap(({ disk }) => writesOn(disk))).intersection(this.#expected);
    const exits = (): number => this.#examined.reduce((sum, server) => sum + server.exits, 0);
    const exitsBefore = exits();
    const clusterIds = new Set(this.#examined.map(({ disk }) => disk?.clusterId));
    const endInterruption =
      this.#interruptions > 0 && world.random.below(2) === 0 ? this.#planInterruption() : undefined;
    const { exit, out, err } = await this.#run(line);
    const isInterrupted = endInterruption?.() === true;
    world.work();

    const kept = [...world.servers.values()].flatMap(({ disk, unmounted, kept }) => [disk, unmounted, ...kept]);
    assert.deepEqual(
      [...before.difference(new Set(kept.flatMap((disk) => writesOn(disk))))],
      [],
      "writes were destroyed",
    );
    if (ANNOUNCED.test(`${advice.text}${out}${err}`)) {
      const served = new Set(this.#examined.flatMap(({ etcd }) => (etcd?.isLeader ? writesOn(etcd.disk) : [])));
      // A cluster that is given up takes writes until the command stops it.
      const lost =
        advice.kind === "choose"
          ? before.union(this.#readable().union(stored).difference(served))
          : before.difference(served).union(before.difference(this.#readable()));
      for (const write of lost) this.#giveUp(write);
    }

    if (isInterrupted) {
      this.#interruptions--;
      this.#rebootAfter(line);
      const restored = this.#examined.find(({ disk }) => disk && !clusterIds.has(disk.clusterId))?.disk;
      const others = this.#examined.filter(({ etcd }) => etcd && etcd.disk.clusterId !== restored?.clusterId);
      if (restored && / (?:recover|restore) /.test(line))
        assert.deepEqual(
          others.map(({ host }) => host.address),
          [],
          "an old member runs beside the restored one",
        );
      return false;
    }
    // A damaged database does not show whether authentication is on.
    if (`${out}${err}`.includes("refused the login") && !this.#env["ETCDCTL_USER"])
      return this.#repair({ ...advice, text: err + out });
    // A cluster without keys may get its first ones at any time.
    if (err.includes("Split brain") && advice.kind !== "choose" && world.writeRate > 0) return true;
    // A change of the members that had timed out is committed once there is a quorum.
    if (err.includes("the members have changed") && this.#hasPendingChange) return true;
    // Only a start shows that a member has lost entries, or was removed, if no other host has that fact.
    assert.ok(
      exit === 0 || (advice.kind !== "recover" && line.includes(" restart ") && exits() > exitsBefore),
      "the printed command has failed",
    );
    return true;
  }

  /** Returns the kinds of the steps that it has taken. */
  async #followAdvice(): Promise<string[]> {
    const world = this.#world;
    const steps: string[] = [];
    const joined = new Set<string | undefined>();
    for (let round = 0; ; round++) {
      const advice = await this.#doctor();
      const isLost = (name: string): boolean => world.host(name).login !== "works";
      if (advice.kind === "none") {
        if (this.#differOnlyInHashes()) return steps;
        this.#requireHealthy();
        this.#requireNothingDropped();
        return steps;
      }
      if (advice.kind === "restore" && !advice.text.includes("unfinished")) {
        assert.deepEqual([...this.#expected], [], "a backup is asked for, although a host has writes");
        if (this.#hosts.length !== world.founders.length || this.#hosts.some(isLost)) return steps;
      }
      if (
        advice.kind === "reach" &&
        [...world.hosts.keys()].some(isLost) &&
        !advice.commands[0]?.includes("member remove")
      )
        return steps;
      if (advice.text.includes("No majority is known")) return steps;

      // Each lost member needs a join of its own.
      assert.ok(
        steps.length - Math.max(0, joined.size - 1) < STEPS_MAX && round < 4 * STEPS_MAX,
        "the advice does not end",
      );
      const isRepaired = this.#repair(advice);
      const choice =
        world.random.below(4) === 0 && !steps.includes("choose") ? world.random.below(advice.commands.length) : 0;
      const line = advice.commands[choice]?.replace("SNAPSHOT", BACKUP) ?? "";
      if (line.includes("cluster doctor")) {
        // Another choice may need a host that is lost.
        if (advice.kind === "choose" && this.#hosts.some(isLost)) return steps;
        assert.ok(isRepaired || advice.kind === "choose", "the step leads back to doctor");
        continue;
      }
      if (await this.#take(line, advice)) steps.push(advice.kind);
      else steps.length = 0;
      if (line.includes("cluster join")) joined.add(line.split(" ").at(-1));
      // Those hosts are gone for good.
      if (/ recover |member remove/.test(line) && world.random.below(2) === 0)
        this.#hosts = this.#hosts.filter((name) => !isLost(name) || this.#isMember(name));
    }
  }

  #isMember(name: string): boolean {
    return this.#world.leaders.some(({ disk }) =>
      disk.db.members.some((each) => each.peerUrls[0] === `http://${name}:2380`),
    );
  }

  async run(): Promise<void> {
    const world = this.#world;
    const { random } = world;
    const pick = (from: object): string => Object.keys(from)[random.below(Object.keys(from).length)] as string;
    const isOrdinary = random.below(5) === 0;
    const names = Array.from({ length: 2 + random.below(3) }, () => pick(isOrdinary ? HARMLESS : ACCIDENTS));
    const hasLoss = isOrdinary && world.servers.size > 1 && random.below(2) === 0;
    for (const name of hasLoss ? [...names.slice(1), pick(LOSSES)] : names) this.#happen(name);

    this.#hosts = [...world.servers.keys()];
    this.#interruptions = isOrdinary ? 0 : random.below(3);
    world.writeRate = random.below(2) / 4;
    const steps = await this.#followAdvice();
    if (isOrdinary) {
      assert.match(
        steps.join(),
        hasLoss ? /^(?:restart,)?join$/ : /^(?:restart)?$/,
        "an ordinary outage has not got the plain cure",
      );
    } else if (this.#hosts.length > 0 && [...world.hosts.values()].some(({ login }) => login !== "works")) {
      this.#happen("return");
      for (const write of this.#expected.difference(this.#readable())) this.#giveUp(write);
      this.#hosts = [...world.servers.keys()].filter(
        (name) => this.#hosts.includes(name) || world.host(name).login === "works",
      );
      await this.#followAdvice();
    }
  }
}

/** @throws an error with the whole story, if the seed breaks a rule */
export async function simulate(seed: number): Promise<void> {
  const scenario = new Scenario(seed);
  await scenario.run().catch((cause: Error) => {
    throw new Error(`seed ${seed}: ${cause.message}\n${scenario.lines.join("\n")}`, { cause });
  });
}

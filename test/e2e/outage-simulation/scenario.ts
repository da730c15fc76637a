/** One seed: a cluster has accidents, and an operator follows the advice of `cluster doctor` until it is healthy. */
import assert from "node:assert/strict";
import fs from "node:fs";
import type { Outcome } from "../../../packages/etcdctl/src/testing/harness.ts";
import { SeededRandom } from "../../../packages/server/src/lib/testing/seeded-random.ts";
import { ConfChangeType } from "../../../packages/server/src/pb/raftpb.ts";
import { HARDER, HARMLESS, LOSSES, OTHERS, type Stage } from "./accidents.ts";
import { type Disk, lastTermOf, provenIndexOf, writeOf } from "./member.ts";
import { excusesIn } from "./signs.ts";
import { changeMembers, leaderAt } from "./tools.ts";
import { type Server, World } from "./world.ts";

const STEPS_MAX = 6;
const USUAL = { ...HARMLESS, ...LOSSES, ...OTHERS };
const ACCIDENTS = { ...USUAL, ...HARDER };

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
  #isPartial = false;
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

  /** A member that runs is at risk even if its host is not examined. */
  get #watched(): Server[] {
    return [...this.#world.servers.values()].filter((server) => server.etcd || this.#examined.includes(server));
  }

  /** Returns the acknowledged writes that these hosts have. */
  #readable(servers = this.#watched): Set<number> {
    const disksOf = (all: readonly Server[]): Disk[] =>
      all.flatMap(({ disk, unmounted }) => [disk ?? [], unmounted ?? []].flat());
    const disks = disksOf(this.#watched);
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
    const all = disksOf(servers).flatMap((disk) => writesOn(disk).filter((write) => !isOverruled(write, disk)));
    return new Set(all).intersection(this.#world.acknowledged);
  }

  #describe(): void {
    for (const [name, { disk, etcd, host }] of this.#world.servers) {
      const state = etcd
        ? `${etcd.isReady ? "ready" : "running"}, follows ${etcd.node.lead.toString(16)}`
        : host.login === "works"
          ? "stopped"
          : "stopped, without a login";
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

  /** Two histories may reach one revision at one index. Only their hashes differ then. */
  #differOnlyInHashes({ text }: Advice): boolean {
    const countOf = (fact: (etcd: Server["etcd"]) => unknown): number =>
      new Set(this.#examined.map(({ etcd }) => JSON.stringify(fact(etcd)))).size;
    const stateOf = (etcd: Server["etcd"]) => [`${etcd?.node.lead}`, etcd?.disk.commit, etcd?.disk.db.revision];
    return (
      text.includes("doctor --hashes") &&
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

  /** Lists all hosts, or else ends the faults of the network and the disks. Returns false if there is nothing left to do. */
  #lookFurther(): boolean {
    const world = this.#world;
    const faulty = this.#faulty;
    if (this.#isPartial) {
      this.#isPartial = false;
      this.#hosts = [...world.servers.keys()];
      return true;
    }
    for (const server of faulty) {
      const { host } = server;
      host.cutFrom.clear();
      Object.assign(host, { failing: undefined, login: host.login === "denied" ? "works" : host.login });
      server.isStalled = false;
    }
    if (faulty.length === 0) return false;
    this.lines.push("the faults have ended");
    this.#afterAccident();
    return true;
  }

  get #faulty(): Server[] {
    return [...this.#world.servers.values()].filter(
      ({ host, isStalled }) => host.cutFrom.size > 0 || host.login === "denied" || host.failing || isStalled,
    );
  }

  /** What etcd does by itself is no step. */
  #afterAccident(): void {
    this.#world.work();
    const all = [...this.#world.servers.values()].filter(({ host }) => host.login !== "unreachable");
    for (const write of this.#expected.difference(this.#readable(all))) this.#giveUp(write);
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
      /--endpoints=(\S+)/.exec(line)?.[1]?.split(",") ?? [...world.servers.keys()].map((name) => `http://${name}:2379`),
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
    this.lines.push(`interrupted; rebooted: ${rebooted.map(({ host }) => host.address).join(" ")}`);
    this.#afterAccident();
  }

  /** Gives up the writes that a step has said it may drop, as far as no leader serves them. */
  #excuse(text: string, before: ReadonlyMap<string, ReadonlySet<number>>): void {
    const world = this.#world;
    const served = new Set(world.leaders.flatMap(({ disk }) => writesOn(disk)));
    for (const { hosts, keeping = [...before.keys()].filter((name) => !hosts.includes(name)) } of excusesIn(text)) {
      // A cluster that is given up takes writes until the command stops it.
      const disks = hosts.map((name) => world.server(name)).flatMap(({ disk, kept }) => [disk, ...kept]);
      const named = [
        ...hosts.flatMap((name) => [...(before.get(name) ?? [])]),
        ...disks.flatMap((disk) => writesOn(disk)),
      ];
      const isKept = (write: number): boolean =>
        served.has(write) || keeping.some((name) => before.get(name)?.has(write));
      for (const write of named) if (!isKept(write)) this.#giveUp(write);
    }
  }

  /** Returns false if it was interrupted. */
  async #take(line: string, advice: Advice): Promise<boolean> {
    const world = this.#world;
    if (this.#call(line)) return true;
    const before = this.#readable();
    const beforeOn = new Map(this.#watched.map((server) => [server.host.address, this.#readable([server])]));
    for (const write of before.difference(this.#givenUp)) this.#expected.add(write);
    const isFaulty = this.#faulty.length > 0;
    const exits = (): number => this.#examined.reduce((sum, server) => sum + server.exits, 0);
    const exitsBefore = exits();
    const clusterIds = new Set(this.#examined.map(({ disk }) => disk?.clusterId));
    const endInterruption =
      this.#interruptions > 0 && world.random.below(2) === 0 ? this.#planInterruption() : undefined;
    const { exit, out, err } = await this.#run(line);
    const isInterrupted = endInterruption?.() === true;
    world.work();

    const paragraph =
      advice.text
        .split(`${line}\n`)[0]
        ?.split(/\n {2}.*\n/)
        .at(-1) ?? "";
    this.#excuse(`${paragraph}\n${out}${err}`, beforeOn);
    // Only a member that could not be compared is overwritten without a copy.
    const risked = `${out}${err}`.includes("could not be compared with that of") ? this.#givenUp : new Set();
    const kept = [...world.servers.values()].flatMap(({ disk, unmounted, kept }) => [disk, unmounted, ...kept]);
    const destroyed = before.difference(new Set(kept.flatMap((disk) => writesOn(disk))));
    assert.deepEqual([...destroyed.difference(risked)], [], "writes were destroyed");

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
    // The operator's own command may be refused, and a fault or a host that was left out may let any one fail.
    if (exit !== 0 && (advice.kind === "own" || ((isFaulty || this.#isPartial) && this.#lookFurther()))) return true;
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
      const isCommand =
        ["restart", "join", "recover", "choose"].includes(advice.kind) &&
        !/cluster doctor/.test(advice.commands.join());
      if (advice.kind === "none")
        assert.ok(
          this.#examined.every(({ etcd }) => etcd && world.serves(etcd)),
          "a member does not serve",
        );
      if ((!isCommand || steps.length >= STEPS_MAX / 2) && this.#lookFurther()) {
        steps.length = 0;
        continue;
      }
      if (advice.kind === "none") {
        if (this.#differOnlyInHashes(advice)) return steps;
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
      // The addition of a learner had timed out, so nobody has set up its host.
      if (advice.text.includes("http://l:2380") && !world.servers.has("l")) return steps;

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

  /** The operator lists only some hosts, or begins with a command that doctor has not advised. */
  async #beginAlone(): Promise<void> {
    const world = this.#world;
    const { random } = world;
    const reachable = this.#hosts.filter((name) => world.host(name).login === "works");
    const down = reachable.filter((name) => !world.server(name).etcd);
    const named = down[random.below(down.length || 1)] ?? reachable[0];
    if (named === undefined) return;
    this.#hosts = this.#hosts.filter((name) => name === named || random.below(4) === 0);
    this.#isPartial = true;

    const command = ["restart", "restart --yes", "restart --yes", "join", "recover"][random.below(8)];
    if (command === undefined) return;
    this.#describe();
    const hosts = command === "join" ? named : this.#hosts.join(" ");
    // Who replaces a member unasked gives up what only that one has.
    const text = command === "join" ? `${named} may have writes that the other members lack` : "";
    await this.#take(`etcdctl cluster ${command} ${hosts}`, { kind: "own", text, commands: [] });
  }

  /** @param isHard it also has the harder accidents, and an operator who does not begin as the manual says */
  async run(isHard: boolean): Promise<void> {
    const world = this.#world;
    const { random } = world;
    const pick = (from: object): string => Object.keys(from)[random.below(Object.keys(from).length)] as string;
    const isOrdinary = !isHard && random.below(5) === 0;
    const names = Array.from({ length: 2 + random.below(3) }, () => pick(isOrdinary ? HARMLESS : USUAL));
    if (isHard) names.splice(random.below(2), 4, pick(HARDER), ...(random.below(2) === 0 ? [pick(ACCIDENTS)] : []));
    if (isHard && random.below(4) === 0) names.push("refuse SSH");
    const hasLoss = isOrdinary && world.servers.size > 1 && random.below(2) === 0;
    for (const name of hasLoss ? [...names.slice(1), pick(LOSSES)] : names) this.#happen(name);

    this.#hosts = [...world.servers.keys()];
    this.#interruptions = isOrdinary ? 0 : random.below(3);
    world.writeRate = random.below(2) / 4;
    if (isHard && random.below(3) > 0) await this.#beginAlone();
    const steps = await this.#followAdvice();
    if (isOrdinary) {
      assert.match(
        steps.join(),
        hasLoss ? /^(?:restart,)?join$/ : /^(?:restart)?$/,
        "an ordinary outage has not got the plain cure",
      );
    } else if (this.#hosts.length > 0 && [...world.hosts.values()].some(({ login }) => login !== "works")) {
      this.#happen("return");
      this.#afterAccident();
      this.#hosts = [...world.servers.keys()].filter(
        (name) => this.#hosts.includes(name) || world.host(name).login === "works",
      );
      await this.#followAdvice();
    }
  }
}

/** Returns the whole story. @throws an error with that story, if the seed breaks a rule */
export async function simulate(seed: number, { isHard = false } = {}): Promise<string> {
  const scenario = new Scenario(seed);
  await scenario.run(isHard).catch((cause: Error) => {
    throw new Error(`${isHard ? "hard " : ""}seed ${seed}: ${cause.message}\n${scenario.lines.join("\n")}`, { cause });
  });
  return scenario.lines.join("\n");
}

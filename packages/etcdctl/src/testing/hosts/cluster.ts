// The hosts of `etcdctl cluster` in memory. The real commands run on them, while no process starts and no time passes.
import { buffer, text } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import { Readable } from "node:stream";
import { COMPARE_ARGUMENT, type ComparisonAnswer } from "@etcd-ts/cli/operations";
import { type ExecuteOptions, type Input, type Result, unlessAborted } from "../../hosts/execute.ts";
import {
  type Launcher,
  LoginError,
  type LoginOptions,
  type Network,
  UnreachableHostError,
} from "../../hosts/network.ts";
import { HostError } from "../../hosts/steps.ts";
import { etcdctl, type Outcome } from "../harness.ts";
import { DATA_DIR, FakeHost, type History, recordOf } from "./host.ts";
import { runProgram, startUnit } from "./programs.ts";
import { compare } from "./comparison.ts";
import type { Restorer } from "./restore-steps.ts";
import { doctor, failure, restorerOf, runEtcdctl, runEtcdutl, success } from "./tools.ts";
import { type Handlers, type Place, VERBS } from "./agent.ts";

const textOf = async (input: Input): Promise<string> =>
  Array.isArray(input) ? input.join("") : text(Readable.from(input));

interface RunOptions {
  readonly answer?: string;
  readonly env?: Readonly<Record<string, string>>;
}

export class FakeCluster implements Network {
  readonly hosts = new Map<string, FakeHost>();
  readonly history: History;
  /** What has changed, such as `stop etcd on a`. */
  readonly events: string[] = [];
  /** Each runs once, after that event, or at the `question`. A command of --run is the event `COMMAND on HOST`. */
  readonly after: Record<string, () => unknown> = {};
  /** Keys of Patroni's members, with whether they have a lease. */
  readonly memberKeys = new Map<string, boolean>();
  /** The search of the running cluster for those keys times out, or is refused. */
  patroniSearch: "works" | "times out" | "refused" = "works";
  patroniSearches = 0;
  /** The number of plans of restores so far. Each has other IDs. */
  plans = 0;
  /** Answers of this machine fail, so that the commands must ask from a host. */
  isOutOfReach = false;
  /** The members tell their status only to a user. */
  needsLogin = false;
  readonly verbs: Handlers = VERBS;
  readonly restorer: Restorer = restorerOf(this);
  nowMs = 0;
  /** No member leads before this time. */
  electionEndMs = 0;
  #interruption = new AbortController();

  /** @param names one letter for each member, which is also its host and its ID. The last one leads. */
  constructor(names = "abc") {
    this.history = { id: "1", members: [...names].map((name) => recordOf(name)), leader: names.at(-1), alarms: [] };
    for (const name of names) {
      this.host(name).disks.set(DATA_DIR, { history: this.history, memberId: name, revision: 100, hasServed: true });
      this.launch(this.host(name));
    }
  }

  host(address: string): FakeHost {
    return this.hosts.getOrInsertComputed(address, () => new FakeHost(address));
  }

  /** Runs `etcdctl cluster`. The operator names all first members as endpoints, and answers yes. */
  run(line: string | readonly string[], options: RunOptions = {}): Promise<Outcome> {
    return this.#etcdctl(["cluster", ...(typeof line === "string" ? line.split(" ") : line)], options);
  }

  /** Runs a cluster command as it was printed. */
  paste(line: string, options: RunOptions = {}): Promise<Outcome> {
    const words = line.trim().split(" ");
    const at = words.indexOf("etcdctl");
    const unset = words.slice(0, at).filter((word) => word.startsWith("ETCDCTL_"));
    return this.#etcdctl(words.slice(at + 1), {
      ...options,
      env: { ...options.env, ...Object.fromEntries(unset.map((name) => [name, ""])) },
    });
  }

  #etcdctl(words: readonly string[], { answer = "y", env = {} }: RunOptions): Promise<Outcome> {
    this.#interruption = new AbortController();
    const ETCDCTL_ENDPOINTS = [...this.hosts.keys()].map((name) => `http://${name}:2379`).join();
    return etcdctl(words, {
      network: this,
      env: { ETCDCTL_ENDPOINTS, ...env },
      stdin: `${answer}\n`,
      now: () => this.nowMs,
      onInput: () => this.pass("question"),
      signal: this.#interruption.signal,
    });
  }

  /** Ends the command at the first call that matches, as `kill -9` does: no further call reaches a host. */
  async killAt(call: RegExp, line: string | readonly string[]): Promise<void> {
    let isKilled = false;
    const test = (program: string): boolean => {
      isKilled ||= call.test(program);
      return isKilled;
    };
    for (const host of this.hosts.values()) host.lost = { test };
    await this.run(line);
    for (const host of this.hosts.values()) host.lost = undefined;
    if (!isKilled) throw new Error(`no call matches ${call}`);
  }

  readonly interrupt = (): void => this.#interruption.abort("SIGINT");

  happen(event: string): void {
    this.events.push(event);
    this.pass(event);
  }

  /** Runs the hook of a moment that changes no member, such as `build a`. */
  pass(moment: string): void {
    const hook = this.after[moment];
    delete this.after[moment];
    hook?.();
  }

  /** Starts etcd. Without data, or with force-new-cluster, it does the harm that the real one does. */
  launch(host: FakeHost): void {
    const { flags, version, address } = host;
    if (host.exitsWith !== undefined) return;
    const dataDir = flags["data-dir"] ?? "";
    const history: History = { id: `empty-${address}`, members: [recordOf(address)], alarms: [] };
    const data = host.disks.getOrInsert(dataDir, { history, memberId: address, revision: 1, hasServed: false });
    if (data.revision === undefined || data.defect === "damaged") return;

    const others = data.history.members.filter(({ id }) => id !== data.memberId);
    const own = data.history.members.find(({ id }) => id === data.memberId);
    if (!own) return;
    Object.assign(own, { name: flags["name"], clientUrls: [flags["advertise-client-urls"]] });
    if (flags["force-new-cluster"] && others.length > 0) data.history.members = [own];
    data.hasServed = true;
    host.process = { flags: { ...flags }, version, dataDir };
  }

  /** Ends etcd, as a crash does. */
  kill(...addresses: readonly string[]): void {
    for (const address of addresses) this.host(address).process = undefined;
  }

  /** Ends etcd, as its unit does. */
  stop({ address }: FakeHost): void {
    this.kill(address);
  }

  /** Starts the units that are enabled and not blocked. */
  reboot(address: string): void {
    const host = this.host(address);
    this.kill(address);
    startUnit({ cluster: this, host }, "etcd");
    for (const [name, unit] of host.units)
      if (unit["UnitFileState"] === "enabled") startUnit({ cluster: this, host }, name);
  }

  copyData(host: FakeHost, copy: string): void {
    if (host.data) host.disks.set(copy, { ...host.data });
    this.happen(`copy ${host.address}`);
  }

  etcdutl(host: FakeHost, args: readonly string[]): Result {
    return runEtcdutl(this, host, args);
  }

  compare(traces: string, _earlierCommits: readonly number[]): ComparisonAnswer {
    return compare(this, traces);
  }

  doctor(place: Place, restored: string): Result {
    return doctor(place, restored);
  }

  saveSnapshot({ host }: Place): Result {
    return success(`a snapshot that ${host?.address ?? "the operator"} has fetched`);
  }

  /** Returns the hosts on which members of this cluster run. */
  running(history: History): FakeHost[] {
    return [...this.hosts.values()].filter(
      ({ process, data }) =>
        process && data?.history === history && history.members.some(({ id }) => id === data.memberId),
    );
  }

  areLinked(a: FakeHost, b: FakeHost): boolean {
    return !a.cutFrom.has(b.address) && !b.cutFrom.has(a.address);
  }

  /** Returns the host of a voter that reaches a majority. It stays the same for as long as it does. */
  leaderOf(history: History): FakeHost | undefined {
    if (this.nowMs < this.electionEndMs) return undefined;
    const voterIds = history.members.filter(({ isLearner }) => !isLearner).map(({ id }) => id);
    const voters = this.running(history).filter(({ data }) => voterIds.includes(data?.memberId ?? ""));
    const able = voters.filter(
      (one) => 2 * voters.filter((other) => this.areLinked(one, other)).length > voterIds.length,
    );
    const leader = able.find(({ data }) => data?.memberId === history.leader) ?? able[0];
    history.leader = leader?.data?.memberId;
    return leader;
  }

  readonly here: Launcher = async (words, { env = {}, input = [], output, signal } = {}) => {
    signal?.throwIfAborted();
    if (words[1] === COMPARE_ARGUMENT)
      return success(JSON.stringify(this.compare(await textOf(input), words.slice(2).map(Number))));
    const caller = { cluster: this, host: undefined, hasLogin: Boolean(env["ETCDCTL_USER"]) };
    const result =
      this.isOutOfReach && !words.includes("dial")
        ? failure("Error: open ca.crt: permission denied")
        : runEtcdctl(caller, [`--endpoints=${env["ETCDCTL_ENDPOINTS"]}`, ...words.slice(1)]);
    output?.end(result.stdout);
    return result;
  };

  async logIn(address: string, { isQuiet = false }: LoginOptions = {}): Promise<Launcher> {
    const host = this.hosts.get(address);
    if (!host || host.login === "unreachable") throw new UnreachableHostError(`cannot log in to ${address}`);
    if (host.login === "denied" || (host.login === "asks" && isQuiet))
      throw new LoginError(`cannot log in to ${address}`);
    if (host.login === "hangs") return new Promise(() => {});
    return (words, options = {}) => this.#runOn(host, words, options);
  }

  async #runOn(host: FakeHost, words: readonly string[], options: ExecuteOptions): Promise<Result> {
    options.signal?.throwIfAborted();
    const line = words.join(" ");
    host.programs.push(line);
    if (host.lost?.test(line)) throw new HostError(`the connection to ${host.address} is lost`);
    if (host.hanging?.test(line)) return unlessAborted(new Promise(() => {}), options.signal);
    if (host.failing?.test(line)) return { code: 1, stdout: "", stderr: "it fails" };
    const read = () => buffer(Readable.from(options.input ?? []));
    const { sessions } = host;
    sessions.max = Math.max(sessions.max, ++sessions.open);
    using _ = { [Symbol.dispose]: () => void sessions.open-- };
    const result = await runProgram({ cluster: this, host, read, write: options.onOutput }, words);
    if (options.output) await pipeline([result.stdout], options.output);
    return result;
  }

  async logOut(): Promise<void> {}

  async sleep(ms: number, signal?: AbortSignal): Promise<void> {
    signal?.throwIfAborted();
    this.nowMs += ms;
  }

  async [Symbol.asyncDispose](): Promise<void> {}
}

// A StatefulSet in memory, for `cluster join`. The pods etcd-0 to etcd-2 run the members a to c of a FakeCluster.
import { hash } from "node:crypto";
import fs from "node:fs";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import { aborted } from "@etcd-ts/cli";
import { JOIN_ARGUMENT, type JoinRequest, type MemberAnswer } from "@etcd-ts/cli/operations";
import type { ExecuteOptions, Result } from "../../hosts/execute.ts";
import type { Launcher, Network } from "../../hosts/network.ts";
import { DOWNLOAD, EXCHANGE, STORE, SURVEY } from "../../pods/volume.ts";
import { etcdctl, type Outcome } from "../harness.ts";
import { FakeCluster } from "../hosts/cluster.ts";
import { DATA_DIR } from "../hosts/host.ts";
import { runEtcdctl, success } from "../hosts/tools.ts";
import { FakeApi } from "./api.ts";

const NAMES = ["a", "b", "c"];
const DATABASE = "0123456789".repeat(20);

export class FakePods implements Network {
  readonly cluster = new FakeCluster();
  readonly api: FakeApi;
  /** That of etcd-2, which is the pod that joins. */
  readonly host = this.cluster.host("c");
  freeKb = { volume: 10_000_000, here: 10_000_000 };
  /** What a killed run has left on the volume. */
  stagedKb = 0;
  /** The member that a snapshot has as a learner, whatever the cluster lists. */
  withoutVote: string | undefined;
  /** The members in the old database. */
  listed: MemberAnswer["members"] = [];
  /** What goes wrong with the bytes of a copy. */
  flaw: "cut download" | "stalled download" | "torn download" | "short upload" | undefined;
  /** The arguments of each etcdctl that has run. */
  readonly calls: string[] = [];
  #interruption = new AbortController();
  #uploadedId = "";

  constructor() {
    const { cluster } = this;
    const hostAt = (index: number) => cluster.host(NAMES[index] ?? "");
    const containers = NAMES.map((name) => ({
      name: "etcd",
      image: "registry/etcd:v3.5.30",
      command: ["etcd", ...Object.entries(cluster.host(name).flags).map((pair) => `--${pair.join("=")}`)],
      volumeMounts: [{ name: "data", mountPath: "/var/lib" }],
    }));
    this.api = new FakeApi(containers, {
      isRunning: (index) => hostAt(index).process !== undefined,
      start(index) {
        cluster.launch(hostAt(index));
        cluster.happen("start");
      },
      stop(index) {
        cluster.kill(hostAt(index).address);
        if (cluster.events.at(-1) !== "write") cluster.happen("stop");
      },
    });
  }

  /** Runs `etcdctl cluster`. The operator answers yes. */
  run(line: string, { answer = "y", env = {} } = {}): Promise<Outcome> {
    this.#interruption = new AbortController();
    return etcdctl(["cluster", ...line.split(" ")], {
      network: this,
      env,
      stdin: `${answer}\n`,
      now: () => this.cluster.nowMs,
      onInput: () => this.cluster.after["question"]?.(),
      signal: this.#interruption.signal,
    });
  }

  readonly interrupt = (): void => this.#interruption.abort("SIGINT");

  readonly here: Launcher = async ([program, ...args], options = {}) => {
    options.signal?.throwIfAborted();
    if (program === "kubectl") return this.#kubectl(args, options);
    if (program === "sh") return success(`disk 0 0 ${this.freeKb.here}`);
    if (args[0] === "check") return this.#checkMember(args);
    if (args[0] === JOIN_ARGUMENT) return this.#writeMember(JSON.parse(args[1] ?? ""));
    this.calls.push(args.join(" "));
    if (args.includes("snapshot")) fs.writeFileSync(args[args.indexOf("save") + 1] ?? "", "snapshot");
    const endpoints = options.env?.["ETCDCTL_ENDPOINTS"];
    return runEtcdctl({ cluster: this.cluster, host: undefined, hasLogin: false }, [
      `--endpoints=${endpoints}`,
      ...args,
    ]);
  };

  #checkMember([, , dataDir = ""]: readonly string[]): Result {
    const content = fs.readFileSync(`${dataDir.replace("--data-dir=", "")}/member/snap/db`, "utf8");
    const revision = this.flaw !== "torn download" && content === DATABASE ? this.host.data?.revision : undefined;
    const inSnapshot = this.cluster.history.members.map(({ id, name }) => ({
      id,
      name,
      isLearner: id === this.withoutVote,
      peerURLs: [],
      clientURLs: [],
    }));
    const members = content === "snapshot" ? inSnapshot : this.listed;
    return success(JSON.stringify({ isRunning: false, revision, members } satisfies MemberAnswer));
  }

  #writeMember({ dataDir, memberId }: JoinRequest): Result {
    fs.mkdirSync(`${dataDir}/member/snap`, { recursive: true });
    fs.writeFileSync(`${dataDir}/member/snap/db`, memberId);
    return success("{}");
  }

  async #kubectl(args: readonly string[], options: ExecuteOptions): Promise<Result> {
    const result = await this.api.kubectl(args);
    if (result.code === 0 && args.includes("exec")) return this.#exec(args.slice(args.indexOf("--") + 1), options);
    options.output?.end();
    if (result.code === 0 && args.includes("port-forward") && options.signal) {
      options.onOutput?.("Forwarding from 127.0.0.1:1 -> 2379\n");
      await aborted(options.signal);
    }
    return result;
  }

  async #exec(
    [program, , script = "", , , offset, mark]: readonly string[],
    { input = [], output }: ExecuteOptions,
  ): Promise<Result> {
    const { cluster, host } = this;
    if (script === DOWNLOAD && output) {
      const start = Number(offset) - 1;
      const end = this.flaw === "cut download" ? start + 70 : this.flaw === "stalled download" ? 70 : undefined;
      await pipeline([(DATABASE + mark).slice(start, end)], output);
    }
    if (program === "sha256sum") return success(hash("sha256", this.flaw === "torn download" ? "new" : DATABASE));
    if (script === SURVEY)
      return success(`isRootWritable 1\nstagedKb ${this.stagedKb}\n${host.data ? "hasFiles 1\ndb 200\n" : ""}`);
    if (script.includes("df -Pk")) return success(`disk 0 0 ${this.freeKb.volume}`);
    if (script === STORE) {
      this.#uploadedId = await text(Readable.from(input));
      cluster.after["upload"]?.();
      return success(hash("sha256", this.flaw === "short upload" ? "" : this.#uploadedId));
    }
    if (script !== EXCHANGE) return success();

    const old = host.data;
    if (old) host.disks.set(`kept-${host.disks.size}`, old);
    host.disks.set(DATA_DIR, { history: cluster.history, memberId: this.#uploadedId, revision: 100, hasServed: false });
    cluster.happen("write");
    return success(old ? "kept\n" : "");
  }

  logIn(address: string): Promise<Launcher> {
    throw new Error(`the join of a pod must not log in to ${address}`);
  }

  async logOut(): Promise<void> {}

  /** Each look at a pod is a call, so time passes faster than among hosts. */
  sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return this.cluster.sleep(20 * ms, signal);
  }

  async [Symbol.asyncDispose](): Promise<void> {}
}

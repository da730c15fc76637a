/** Three hosts with data, an operator's machine, and a client that keeps writing. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import readline from "node:readline";
import { startMachines } from "../../test/e2e/harness/machines.ts";
import { cleanEnvironment, realBin, until } from "../../test/e2e/harness/processes.ts";
import { type SshHosts, startSshHosts } from "../../test/e2e/harness/ssh-hosts.ts";
import { FUNCTIONS, RESTORE_BY_HAND } from "./jobs.ts";

export interface Setting {
  readonly name: string;
  readonly bytes: number;
  /** Between the operator and the hosts. */
  readonly roundTripMs?: number;
  readonly lacksTools?: boolean;
}

export interface Timing {
  readonly seconds: number;
  /** Undefined if it has asked nothing. */
  readonly questionSeconds: number | undefined;
  /** The longest time without an acknowledged write. */
  readonly outageSeconds: number;
}

/** Unlike in the tests, the data is on a disk, and etcd stops as it does under systemd. */
const prepare = (folder: string): string => `systemctl stop etcd
  mkdir ${folder} && cp -a /var/lib/. ${folder} && mount --bind ${folder} /var/lib
  sed -i s/-KILL/-TERM/ /run/etcd.control
  systemctl start etcd`;
const REMOVE_KEPT = "rm -rf /var/lib/old /var/lib/snapshot.db /var/lib/etcd-* /var/lib/etcd/member.*; sync";

export class Stage implements Disposable {
  readonly #resources = new DisposableStack();
  readonly #site: SshHosts;
  readonly #env: NodeJS.ProcessEnv;
  readonly #writesMs: number[] = [];
  #operator: readonly string[];

  private constructor(site: SshHosts, snapshot: string) {
    this.#site = this.#resources.use(site);
    this.#operator = site.enter;
    this.#env = cleanEnvironment({ ...site.env, SNAPSHOT: snapshot, REAL: realBin ?? "" });
  }

  static async start({ roundTripMs, lacksTools }: Setting, snapshot: string): Promise<Stage> {
    using failed = new DisposableStack();
    const stage = failed.use(new Stage(await startSshHosts(), snapshot));
    const { hosts, folder, enter } = stage.#site;
    await Promise.all(hosts.map(({ name, sh }) => sh(prepare(`${folder}/${name}`))));
    if (lacksTools) await Promise.all(hosts.map(({ sh }) => sh("rm /usr/local/bin/*")));
    const writer = stage.#startScript(enter, "writer.ts");
    readline.createInterface(writer.stdout!).on("line", (line) => stage.#writesMs.push(Number(line)));
    await stage.time(RESTORE_BY_HAND);
    if (roundTripMs) await stage.#moveAway(roundTripMs);
    failed.move();
    return stage;
  }

  #startScript([program = "", ...words]: readonly string[], script: string, ...args: string[]): ChildProcess {
    const line = [...words, process.execPath, path.join(import.meta.dirname, script), ...args];
    const child = spawn(program, line, { env: this.#env, stdio: ["pipe", "pipe", "inherit"] });
    return this.#resources.adopt(child, () => child.kill());
  }

  async #moveAway(roundTripMs: number): Promise<void> {
    const { enter, folder } = this.#site;
    const far = this.#resources.use(await startMachines(1)).all[0]!.enter;
    const takeAddresses = ["sh", "-c", 'ip route add local 10.0.0.0/29 dev lo && exec "$@"', "sh"];
    const ends = [
      this.#startScript(enter, "link.ts", "hosts", folder, String(roundTripMs)),
      this.#startScript([...far, ...takeAddresses], "link.ts", "operator", folder, String(roundTripMs)),
    ];
    await Promise.all(ends.map(({ stdout }) => once(stdout!, "data")));
    this.#operator = far;
  }

  async empty(names: string): Promise<void> {
    const hosts = this.#site.hosts.filter(({ name }) => names.includes(name));
    for (const { sh } of hosts) await sh("systemctl stop etcd; rm -r /var/lib/etcd/member");
  }

  /** Runs a script on the operator's machine, and agrees to its question. */
  async time(script: string): Promise<Timing> {
    const { folder, hosts } = this.#site;
    const [program = "", ...words] = this.#operator;
    const startMs = Date.now();
    const child = spawn(program, [...words, "bash", "-c", FUNCTIONS + script], { env: this.#env, cwd: folder });
    let output = "";
    let questionSeconds: number | undefined;
    const read = (piece: Buffer): void => {
      output += piece;
      if (questionSeconds !== undefined || !output.includes("[y/N]")) return;
      questionSeconds = (Date.now() - startMs) / 1000;
      child.stdin.end("y\n");
    };
    child.stdout.on("data", read);
    child.stderr.on("data", read);
    const [code] = await once(child, "exit");
    if (code !== 0) throw new Error(`${script} has ended with ${code}:\n${output}`);

    const endMs = Date.now();
    const moments = [startMs, ...this.#writesMs.filter((ms) => ms > startMs && ms < endMs), endMs];
    const outageMs = Math.max(...moments.slice(1).map((ms, i) => ms - moments[i]!));
    await Promise.all(hosts.map(({ sh }) => sh(REMOVE_KEPT)));
    return { seconds: (endMs - startMs) / 1000, questionSeconds, outageSeconds: outageMs / 1000 };
  }

  async untilServing(): Promise<void> {
    const nowMs = Date.now();
    await until("the cluster takes a write", () => (this.#writesMs.at(-1) ?? 0) > nowMs);
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}

/** nginx and HAProxy in front of a cluster, with the configurations of the manual. */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import path from "node:path";
import { afterAll } from "vitest";
import { Output } from "./output.ts";
import { freePort, realBin, repoRoot, until } from "./processes.ts";
import { TestCluster } from "./test-cluster.ts";

export const PROXIES = ["nginx", "haproxy"] as const;
export type ProxyName = (typeof PROXIES)[number];

/** A scenario has dozens of steps, each of which is slow on a busy machine. */
export const SCENARIO = { timeout: 900_000 };

export const isInstalled = (name: ProxyName): boolean => spawnSync(name, ["-v"]).status === 0;

export const startStockCluster = (): Promise<TestCluster> =>
  TestCluster.start({ bins: [realBin!, realBin!, realBin!], flags: ["--unsafe-no-fsync"] });

/** Stops and starts one member after the other. Calls `work` as each is told to stop, and waits for both. */
export async function restartInTurn(cluster: TestCluster, work: () => Promise<unknown>): Promise<void> {
  for (const slot of cluster.slots) {
    await Promise.all([work(), slot.member?.stop().then(() => cluster.restart(slot))]);
  }
}

const TEMPORARY_PATHS = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
  (kind) => `${kind}_temp_path ${kind};`,
);

const PROGRAMS = {
  nginx: {
    args: (file: string) => [
      "-p",
      path.dirname(file),
      "-c",
      file,
      "-e",
      "stderr",
      "-g",
      "daemon off; pid nginx.pid; error_log stderr notice;",
    ],
    // Debian's build would write below /var.
    localize: (text: string) => text.replace("http {", `http { access_log off; ${TEMPORARY_PATHS.join(" ")}`),
    reloadSignal: "SIGHUP",
    reloaded: /gracefully shutting down/,
  },
  haproxy: {
    args: (file: string) => ["-W", "-db", "-f", file],
    localize: (text: string) => text,
    reloadSignal: "SIGUSR2",
    reloaded: /Proxy etcd stopped/,
  },
} as const;

/** A test that exceeds its time limit does not stop its proxy. SIGKILL would leave the workers running. */
const started: ChildProcess[] = [];
afterAll(() => {
  for (const child of started) child.kill("SIGTERM");
});

export class FrontProxy implements AsyncDisposable {
  readonly endpoint: string;
  readonly #name: ProxyName;
  readonly #cluster: TestCluster;
  readonly #process: ChildProcess;
  readonly #output: Output;

  private constructor(name: ProxyName, cluster: TestCluster, port: number) {
    this.endpoint = `127.0.0.1:${port}`;
    this.#name = name;
    this.#cluster = cluster;
    this.#process = spawn(name, PROGRAMS[name].args(this.#configure()), { stdio: ["ignore", "pipe", "pipe"] });
    this.#output = new Output(this.#process.stdout, this.#process.stderr);
    this.#output.recordAs(name, this.#process);
    started.push(this.#process);
  }

  static async start(name: ProxyName, cluster: TestCluster): Promise<FrontProxy> {
    const port = await freePort();
    const proxy = new FrontProxy(name, cluster, port);
    await until(`${name} listens`, () => {
      if (proxy.#process.exitCode !== null) return true;
      const socket = net.connect(port, "127.0.0.1");
      return once(socket, "connect").then(() => socket.destroy().destroyed);
    });
    if (proxy.#process.exitCode !== null) throw new Error(`${name} ended early:\n${proxy.#output.text}`);
    return proxy;
  }

  /** Writes the manual's configuration with this cluster's addresses, and returns the file. */
  #configure(): string {
    const page = fs.readFileSync(path.join(repoRoot, "docs/reference/compatibility.md"), "utf8");
    const [, block = ""] = new RegExp(`\`\`\`${this.#name}\n(.*?)\`\`\``, "s").exec(page) ?? [];
    const text = block
      .replace("10.0.0.10:2379", this.endpoint)
      .replace(/10\.0\.0\.(\d):2379/g, (_, number) => this.#cluster.slots[number - 1]!.endpoint);
    const file = path.join(this.#cluster.folder.path, `${this.#name}.conf`);
    fs.writeFileSync(file, PROGRAMS[this.#name].localize(text));
    return file;
  }

  /** Reloads the proxy, and waits until its old worker takes no more connections. */
  async reload(): Promise<void> {
    const { reloadSignal, reloaded } = PROGRAMS[this.#name];
    let logged = "";
    const collect = (chunk: Buffer): void => {
      logged += chunk;
    };
    this.#process.stderr?.on("data", collect);
    this.#process.kill(reloadSignal);
    await until(`${this.#name} has reloaded`, () => reloaded.test(logged));
    this.#process.stderr?.off("data", collect);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#process.kill("SIGTERM")) await once(this.#process, "exit");
  }
}

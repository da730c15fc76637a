/** `etcd grpc-proxy` as a process. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { Output } from "./output.ts";
import { freePort, must, ourBin, until } from "./processes.ts";

export class GrpcProxy implements AsyncDisposable {
  readonly endpoint: string;
  readonly process: ChildProcess;
  readonly #output: Output;

  private constructor(port: number, flags: readonly string[], folder: string, bin: string) {
    this.endpoint = `127.0.0.1:${port}`;
    const addresses = [`--listen-addr=${this.endpoint}`, `--advertise-client-url=${this.endpoint}`];
    this.process = spawn(path.join(bin, "etcd"), ["grpc-proxy", "start", ...addresses, ...flags], {
      cwd: folder,
      stdio: ["ignore", "ignore", "pipe"],
    });
    this.#output = new Output(this.process.stderr);
  }

  static async start(folder: string, flags: readonly string[], bin = ourBin): Promise<GrpcProxy> {
    const proxy = new GrpcProxy(await freePort(), flags, folder, bin);
    await until("the proxy serves", () => {
      if (proxy.process.exitCode !== null) throw new Error(proxy.#output.text);
      return proxy.#output.text.includes("started gRPC proxy");
    });
    return proxy;
  }

  ctl(...args: readonly string[]): Promise<string> {
    return must("etcdctl", ["--endpoints", this.endpoint, ...args]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const ended = once(this.process, "close");
    this.process.kill("SIGTERM");
    await ended;
  }
}

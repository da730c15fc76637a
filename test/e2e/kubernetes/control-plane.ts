/** The API server and the controller manager of Kubernetes, from the PATH, on 127.0.0.1. There is no node. */
import { type ChildProcess, execFile, spawn, spawnSync } from "node:child_process";
import { generateKeyPairSync, randomBytes } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { promisify } from "node:util";
import { Authority } from "../harness/certificates.ts";
import { freePort, until } from "../harness/processes.ts";

const hasProgram = (program: string): boolean => spawnSync("sh", ["-c", `command -v ${program}`]).status === 0;

export const hasKubernetes = ["kube-apiserver", "kube-controller-manager", "kubectl", "kubeadm"].every(hasProgram);
export const hasHelm = hasProgram("helm");

/** To be killed at exit: a test that exceeds its time limit does not stop them itself. */
const running = new Set<ChildProcess>();
process.on("exit", () => {
  for (const child of running) child.kill("SIGKILL");
});

export class ControlPlane implements AsyncDisposable {
  readonly #folder: string;
  readonly #children: ChildProcess[] = [];

  constructor(folder: string) {
    this.#folder = folder;
  }

  /** @param flags of the API server, with --etcd-servers */
  async start(flags: readonly string[]): Promise<void> {
    const authority = await Authority.create(this.#folder);
    const { certFile, keyFile } = await authority.issue("apiserver", "apiserver");
    const [port, token] = [await freePort(), randomBytes(16).toString("hex")];
    const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
    const accountsKey = this.#write("accounts.key", privateKey.export({ type: "pkcs1", format: "pem" }).toString());
    const cluster = { server: `https://127.0.0.1:${port}`, "certificate-authority": authority.caFile };
    const kubeconfig = this.#write(
      "kubeconfig",
      JSON.stringify({
        apiVersion: "v1",
        kind: "Config",
        "current-context": "test",
        clusters: [{ name: "test", cluster }],
        users: [{ name: "test", user: { token } }],
        contexts: [{ name: "test", context: { cluster: "test", user: "test" } }],
      }),
    );
    this.#launch("kube-apiserver", [
      ...["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", `--secure-port=${port}`],
      // The reconciler refuses a loopback address.
      ...["--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/16"],
      ...[`--tls-cert-file=${certFile}`, `--tls-private-key-file=${keyFile}`, "--authorization-mode=RBAC"],
      `--token-auth-file=${this.#write("tokens.csv", `${token},admin,admin,system:masters\n`)}`,
      ...["--service-account-issuer=https://127.0.0.1", `--service-account-key-file=${accountsKey}`],
      ...[`--service-account-signing-key-file=${accountsKey}`, ...flags],
    ]);
    await this.#answers("get", "--raw", "/readyz");
    this.startControllers = async () => {
      this.#launch("kube-controller-manager", [
        ...[
          `--kubeconfig=${kubeconfig}`,
          "--secure-port=0",
          "--leader-elect-renew-deadline=100s",
          "--leader-elect-lease-duration=120s",
          "--kube-api-qps=200",
        ],
        ...[`--root-ca-file=${authority.caFile}`, `--service-account-private-key-file=${accountsKey}`],
        ...[`--flex-volume-plugin-dir=${path.join(this.#folder, "plugins")}`, "--pvclaimbinder-sync-period=1s"],
      ]);
      await this.#answers("get", "serviceaccount", "default");
    };
  }

  /** Call this once the custom resources are defined: later, the garbage collector needs 30 s to learn of them. */
  startControllers: () => Promise<void> = () => Promise.reject(new Error("the API server has not started"));

  /** Returns the standard output. @throws with the standard error */
  kubectl(args: readonly string[], stdin = ""): Promise<string> {
    const own = ["kubeconfig", "cache-dir"].map((name) => `--${name}=${path.join(this.#folder, name)}`);
    return new Promise((resolve, reject) => {
      const child = execFile("kubectl", [...own, ...args], { maxBuffer: 2 ** 28 }, (error, stdout) =>
        error ? reject(error) : resolve(stdout),
      );
      child.stdin?.on("error", () => {}).end(stdin);
    });
  }

  /** Runs Helm, which keeps its files in the folder of the control plane. */
  async helm(...args: string[]): Promise<string> {
    const env = { PATH: process.env["PATH"], HOME: this.#folder, KUBECONFIG: path.join(this.#folder, "kubeconfig") };
    return (await promisify(execFile)("helm", args, { env })).stdout;
  }

  /** Waits until the garbage collector has dealt with all that was written so far: it deletes a new orphan. */
  async garbageIsCollected(apiVersion = "v1", kind = "ConfigMap"): Promise<void> {
    const ownerReferences = [{ apiVersion: "v1", kind: "ConfigMap", name: "none", uid: crypto.randomUUID() }];
    await this.kubectl(
      ["create", "-f", "-"],
      JSON.stringify({ apiVersion, kind, metadata: { name: "orphan", ownerReferences } }),
    );
    await this.kubectl(["wait", "--for=delete", `${kind}/orphan`, "--timeout=200s"]);
  }

  #write(name: string, text: string): string {
    fs.writeFileSync(path.join(this.#folder, name), text);
    return path.join(this.#folder, name);
  }

  #launch(program: string, args: readonly string[]): void {
    const log = fs.openSync(path.join(this.#folder, `${program}.log`), "a");
    const child = spawn(program, args, { stdio: ["ignore", log, log] });
    fs.closeSync(log);
    running.add(child.once("exit", () => running.delete(child)));
    this.#children.push(child);
  }

  async #answers(...args: string[]): Promise<void> {
    const ended = () => this.#children.find((child) => !running.has(child));
    await until(
      `kubectl ${args.join(" ")} succeeds`,
      async () => ended() ?? this.kubectl([...args, "--request-timeout=5s"]),
    );
    const name = ended()?.spawnfile;
    if (name) throw new Error(fs.readFileSync(path.join(this.#folder, `${name}.log`), "utf8").slice(-2000));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const child of this.#children) if (running.has(child) && child.kill("SIGKILL")) await once(child, "exit");
  }
}

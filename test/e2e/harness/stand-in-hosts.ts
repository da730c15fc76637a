/**
 * Hosts for `etcdctl cluster` that need neither root nor sshd. A stand-in for ssh runs each command on this machine, with
 * the host's fixed paths moved into its own directory. The hosts are named after the members of a {@link TestCluster}.
 */
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import path from "node:path";
import { Authority } from "./certificates.ts";
import { type Ended, ourBin, type RunOptions, run, runFile, SHARED_CACHE, until } from "./processes.ts";
import { staticPod } from "./static-pod.ts";
import { type Slot, TestCluster } from "./test-cluster.ts";

const MOVED = {
  "/var/lib/etcd-restore": "work",
  "/var/lib/etcd-ts-tools": "tools",
  "/etc/kubernetes": "kube",
  "/run/etcd-ts-cluster.lock": "lock",
  "/proc/sys/kernel/random/boot_id": "boot-id",
  "/var/log/pods": "pods",
  "/run/systemd/system": "systemd",
  "/etc/systemd/system": "etc-systemd",
};

const RELAY = path.join(import.meta.dirname, "ssh-relay.cjs");
/** `@` stands for the host's directory. */
const RELAYED = {
  lostBefore: "@/lost",
  etcdctl: "@/no-etcdctl",
  etcdutl: "@/failing",
  moved: Object.fromEntries(Object.entries(MOVED).map(([from, to]) => [from, `@/${to}`])),
};

const standIns = (root: string): Readonly<Record<string, string>> => ({
  ssh: `case "$*" in *" -O exit "*) exit ;; esac
    while [ "$1" != -- ]; do shift; done
    export STAND_IN_STATE=${root}/$2
    if [ ! -d "$STAND_IN_STATE" ]; then echo "ssh: connect to host $2 port 22: No route to host" >&2; exit 255; fi
    if [ -e "$STAND_IN_STATE/denied" ]; then echo "$2: Permission denied (publickey)." >&2; exit 255; fi
    if printf %s "$3" | grep -qEf "$STAND_IN_STATE/lost" 2>/dev/null; then exit 255; fi
    # A reboot takes effect late: the host still answers twice.
    if [ -s "$STAND_IN_STATE/shutdown" ]; then
      sed -i 1d "$STAND_IN_STATE/shutdown"
      [ -s "$STAND_IN_STATE/shutdown" ] || { echo $$ >"$STAND_IN_STATE/boot-id"; echo "$2 has booted" >>${root}/events; }
    fi
    echo "A login script greets."
    case "$3" in *__resident*) relay="${process.execPath} ${RELAY} $(echo '${JSON.stringify(RELAYED)}' | sed "s,@,$STAND_IN_STATE,g")" ;; esac
    exec $relay sh -c "$(printf %s "$3" | sed "${Object.entries(MOVED)
      .map(([from, to]) => `s,${from},$STAND_IN_STATE/${to},g`)
      .join("; ")}")"`,
  id: '[ "$1" = -u ] && echo 0',
  df: 'echo disk 0 0 "$(cat "$STAND_IN_STATE/free-kb" 2>/dev/null || echo 9999999)"',
  uname: 'cat "$STAND_IN_STATE/system" 2>/dev/null || exec /bin/uname "$@"',
  "etcdctl-ts": `! echo "$*" | grep -qEf "$STAND_IN_STATE/no-etcdctl" 2>/dev/null && exec "${ourBin}/etcdctl" "$@"`,
  "etcdutl-ts": `[ ! -e "$STAND_IN_STATE/system" ] && ! echo "$*" | grep -qEf "$STAND_IN_STATE/failing" 2>/dev/null && exec "${ourBin}/etcdutl" "$@"`,
  etcdutl: "exit 1",
  journalctl: '"$STAND_IN_STATE/etcd.control" log; cat "$STAND_IN_STATE/journal"',
});

export class StandInHosts implements AsyncDisposable {
  readonly cluster: TestCluster;
  /** The start of a member returns only after this. */
  onStart: (() => Promise<void>) | undefined;
  readonly #root: string;
  readonly #control = net.createServer((socket) => {
    socket.once("data", async (line) => socket.end(`${await this.#controlEtcd(String(line))}\n`));
  });

  private constructor(cluster: TestCluster) {
    this.cluster = cluster;
    this.#root = path.join(cluster.folder.path, "hosts");
  }

  static async start(count: number, bin = ourBin, flags: readonly string[] = []): Promise<StandInHosts> {
    const hosts = new StandInHosts(await TestCluster.start({ bins: Array(count).fill(bin), flags }));
    await once(hosts.#control.listen(0, "127.0.0.1"), "listening");
    for (const [name, text] of Object.entries(standIns(hosts.#root)))
      hosts.write(`bin/${name}`, `#!/bin/sh\n${text}\n`);
    for (const name of ["systemctl", "crictl", "kubectl"])
      hosts.write(`bin/${name}`, fs.readFileSync(path.join(import.meta.dirname, "testdata", name), "utf8"));
    await hosts.reset();
    return hosts;
  }

  async #controlEtcd(line: string): Promise<boolean> {
    const [name, verb] = line.trim().split(" ");
    const slot = this.cluster.slots.find((each) => each.name === name)!;
    if (verb === "stop") await slot.member?.stop();
    if (verb === "start") await this.cluster.launch(slot).then(this.onStart);
    if (verb === "log") this.write(`${name}/journal`, slot.member?.log ?? "");
    return verb !== "runs" || slot.member?.isRunning === true;
  }

  /** Returns a path below the hosts' directories, such as that of `m1/work`. */
  path(name: string): string {
    return path.join(this.#root, name);
  }

  write(name: string, text: string): void {
    fs.mkdirSync(path.dirname(this.path(name)), { recursive: true });
    fs.writeFileSync(this.path(name), text, { mode: 0o755 });
  }

  /** Gives a running member a host with the unit etcd, whose flags are those of its process, and nothing else. */
  async addHost({ name, bin, member }: Slot): Promise<void> {
    const { port } = this.#control.address() as net.AddressInfo;
    fs.rmSync(this.path(name), { recursive: true, force: true });
    this.write(`${name}/host.env`, `host=${name} events=${this.path("events")}\n`);
    this.write(`${name}/boot-id`, name);
    this.write(
      `${name}/etcd.control`,
      `#!/bin/bash\nexec 3<>/dev/tcp/127.0.0.1/${port}; echo "${name} $1" >&3; read -r reply <&3; $reply\n`,
    );
    const words = await until("the process has its flags", async () => {
      const [, flags] = /\0(--.*)\0/s.exec(fs.readFileSync(`/proc/${member?.process.pid}/cmdline`, "utf8")) ?? [];
      return flags?.replaceAll("\0", " ");
    });
    this.write(`${name}/etcd.start`, `ExecStart={ path=${bin}/etcd ; argv[]=${bin}/etcd ${words} ; }\n`);
  }

  async reset(): Promise<void> {
    const { slots } = this.cluster;
    this.onStart = undefined;
    await Promise.all(slots.map((slot) => (slot.member?.isRunning ? slot.member.ready() : this.cluster.restart(slot))));
    for (const slot of slots) await this.addHost(slot);
    this.write("events", "");
  }

  /** Makes all hosts nodes of kubeadm. Returns their CA. */
  async useKubeadm(apiServerFlags: Readonly<Record<string, string>> = {}): Promise<Authority> {
    const authority = await Authority.create(fs.mkdtempSync(this.path("ca-")));
    const { certFile, keyFile } = await authority.issue("node", "node");
    const files = {
      "ca.crt": authority.caFile,
      "healthcheck-client.crt": certFile,
      "healthcheck-client.key": keyFile,
    };
    for (const { name, endpoint, peerUrl, dataDir } of this.cluster.slots) {
      for (const [file, source] of Object.entries(files))
        this.write(`${name}/kube/pki/etcd/${file}`, fs.readFileSync(source, "utf8"));
      const flags = {
        name,
        "data-dir": dataDir,
        "advertise-client-urls": `http://${endpoint}`,
        "initial-advertise-peer-urls": peerUrl,
      };
      this.write(`${name}/kube/manifests/etcd.yaml`, staticPod(flags, [dataDir]));
      this.write(`${name}/kube/manifests/kube-apiserver.yaml`, staticPod(apiServerFlags));
      this.write(`${name}/kubelet.unit`, "active\n");
      for (const each of ["kube-apiserver", "etcd"]) this.write(`${name}/${each}.container`, "");
    }
    return authority;
  }

  /** Returns the data directory and the hosts, as both commands take them. */
  operands(slots: readonly Slot[] = this.cluster.slots): string[] {
    return ["/unused", ...slots.map(({ name, dataDir }) => `${name}:${dataDir}`)];
  }

  /** For the operator's shell. */
  get env(): Record<string, string> {
    const ETCDCTL_ENDPOINTS = this.cluster.slots.map(({ endpoint }) => endpoint).join();
    return { ...SHARED_CACHE, PATH: `${this.path("bin")}:${process.env["PATH"]}`, ETCDCTL_ENDPOINTS };
  }

  /** Runs etcdctl as the operator, who answers yes. */
  etcdctl(args: readonly string[], options: RunOptions = {}): Promise<Ended> {
    const env = { ...this.env, ...options.env };
    return run("etcdctl", args, { stdin: "y\n", cwd: this.cluster.folder.path, ...options, env });
  }

  /** Runs a printed command. */
  sh(line: string): Promise<Ended> {
    const options = { stdin: "y\n", cwd: this.cluster.folder.path, env: this.env };
    return runFile("sh", ["-c", line.replace(/^etcdctl /, "etcdctl-ts ")], options);
  }

  /** The stops and starts since the last reset, as in `m1 stop etcd`. */
  events(): string[] {
    return fs.readFileSync(this.path("events"), "utf8").split("\n").filter(Boolean);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#control.close();
    await this.cluster[Symbol.asyncDispose]();
  }
}

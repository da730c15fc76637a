/** Network namespaces on one private bridge, each with a loopback of its own. */
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";

const LINKS = "ip link add name br0 type bridge && ip link add name v0 type veth peer name v1";
export const hasMachines: boolean = spawnSync("unshare", ["--net", "sh", "-c", LINKS]).status === 0;

export interface Machine {
  readonly address: string;
  /** The words before a command that is to run there. */
  readonly enter: readonly string[];
}

export async function startMachines(count: number): Promise<Disposable & { readonly all: readonly Machine[] }> {
  const holders = Array.from({ length: count + 1 }, () => spawn("unshare", ["--net", "sh", "-c", "echo && exec cat"]));
  await Promise.all(holders.map(({ stdout }) => once(stdout, "data")));
  const [hub, ...pids] = holders.map(({ pid }) => pid);
  const ip = (pid: number | undefined, ...lines: string[]): void =>
    void execFileSync("nsenter", [`--target=${pid}`, "--net", "ip", "-batch", "-"], { input: lines.join("\n") });

  ip(hub, "link add name br0 type bridge", "link set br0 up");
  const all = pids.map((pid, i): Machine => {
    const address = `10.0.0.${i + 1}`;
    ip(hub, `link add name v${i} type veth peer name eth0 netns ${pid}`, `link set v${i} master br0 up`);
    ip(pid, `address add ${address}/24 dev eth0`, "link set eth0 up", "link set lo up");
    return { address, enter: ["nsenter", `--target=${pid}`, "--net"] };
  });
  return {
    all,
    [Symbol.dispose](): void {
      for (const holder of holders) holder.kill();
    },
  };
}

/** Runs the shell command that follows it on each file of libatomic, which Node needs and a minimal host lacks. */
export const EACH_LIBATOMIC = "find /usr/lib* -maxdepth 2 -type f -name 'libatomic.so.1*' | xargs -rn1";

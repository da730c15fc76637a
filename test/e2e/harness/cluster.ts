/** Clusters of our members, real etcd members, or both. */
import path from "node:path";
import { freePort, Member, must, run, until } from "./processes.ts";

export interface MemberConfig {
  readonly name: string;
  readonly peerUrl: string;
  readonly peerPort: number;
  readonly clientPort: number;
  readonly dataDir: string;
  readonly bin: string;
}

/** Allocates ports and folders for members without starting them. */
export async function allocateMembers(folder: string, bins: readonly string[]): Promise<MemberConfig[]> {
  const configs: MemberConfig[] = [];
  for (const [i, bin] of bins.entries()) {
    const name = `m${i}`;
    const peerPort = await freePort();
    const clientPort = await freePort();
    const dataDir = path.join(folder, `${name}.etcd`);
    configs.push({ name, peerPort, peerUrl: `http://127.0.0.1:${peerPort}`, clientPort, dataDir, bin });
  }
  return configs;
}

/** Starts one member of `cluster`. Does not wait until it serves. */
export function launchAt(
  config: MemberConfig,
  cluster: readonly MemberConfig[],
  flags: readonly string[] = [],
): Promise<Member> {
  return Member.launch({
    ...config,
    flags: [
      ...["--initial-advertise-peer-urls", config.peerUrl],
      ...["--initial-cluster", cluster.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(",")],
      ...flags,
    ],
  });
}

/** Runs our etcdctl against one member and returns its standard output; throws if it fails. */
export function ctl(member: Member, ...args: string[]): Promise<string> {
  return must("etcdctl", ["--endpoints", member.endpoint, ...args]);
}

/** Like {@link ctl}, but returns the result of a failed command too. */
export function tryCtl(member: Member, ...args: string[]) {
  return run("etcdctl", ["--endpoints", member.endpoint, ...args]);
}

export interface MemberStatus {
  readonly memberId: string;
  readonly leader: string;
  readonly term: number;
  readonly revision: number;
  readonly appliedIndex: number;
}

/** Returns the member's status with IDs in hex. Throws if the member does not answer. */
export async function statusOf(member: Member): Promise<MemberStatus> {
  const text = await ctl(member, "endpoint", "status", "-w", "fields");
  const field = (name: string) => new RegExp(`"${name}" : (\\d+)`).exec(text)?.[1] ?? "0";
  return {
    memberId: BigInt(field("MemberID")).toString(16),
    leader: BigInt(field("Leader")).toString(16),
    term: Number(field("RaftTerm")),
    revision: Number(field("Revision")),
    appliedIndex: Number(field("RaftAppliedIndex")),
  };
}

/** Transfers leadership to `member`, and waits until all members report it as leader. */
export async function makeLeader(member: Member, members: readonly Member[]): Promise<void> {
  const endpoints = members.map(({ endpoint }) => endpoint).join(",");
  await until("the member is the leader", async () => {
    const { memberId, leader } = await statusOf(member);
    if (memberId !== leader) {
      await run("etcdctl", ["--endpoints", endpoints, "move-leader", memberId]);
      return false;
    }
    const others = await Promise.all(members.map(statusOf));
    return others.every((other) => other.leader === memberId);
  });
}

// Preflight checks that several commands share.
import { sentence } from "@etcd-ts/cli";
import { lacksKubectl } from "../../../hosts/api-server.ts";
import type { Machine } from "../../../hosts/machine.ts";
import { failedHandshakes, obstaclesInFiles, obstaclesToRelease, type Peer } from "../../../hosts/next-start.ts";
import type { Obstacle } from "../../../hosts/obstacles.ts";
import { HostError } from "../../../hosts/steps.ts";

/** @throws HostError if kubectl cannot tell when an API server is ready */
export function requireKubectl(machines: readonly Machine[]): void {
  const unasked = machines.find(lacksKubectl);
  if (!unasked) return;
  throw new HostError(
    `root cannot run kubectl on ${unasked.address}`,
    sentence(
      "This command needs it to check that each API server is ready before it stops the next one. If it is missing, install the package kubectl.",
    ),
  );
}

/** @param peers the other voters that run @param version the one with which the member has run, if it is known */
export async function obstaclesToRestart(
  machine: Machine,
  peers: readonly Peer[],
  version: string | undefined,
): Promise<Obstacle[]> {
  const { data } = machine;
  const peerUrls = data.members.length > 1 || peers.length > 0 ? (data.member?.peerURLs ?? []) : [];
  const [inFiles, toRelease] = await Promise.all([
    obstaclesInFiles([{ machine, peerUrls }]),
    obstaclesToRelease(machine, version),
  ]);
  // A fault in its own files explains the handshakes too.
  const failed = inFiles.length > 0 ? [] : await failedHandshakes(machine, peers);
  const isCutOff = failed.length === peers.length;
  return [
    ...inFiles,
    ...toRelease,
    ...failed.map((each): Obstacle => (isCutOff ? each : { ...each, weight: "doubt" })),
  ];
}

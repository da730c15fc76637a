// Old voters that a restore leaves out could keep serving as a second cluster, which is a split brain.
import { sentence } from "@etcd-ts/cli";
import type { AnyMachinePlan } from "@etcd-ts/cli/operations";
import { peersIn } from "../../../members/etcd-flags.ts";
import type { Machine } from "../../../hosts/machine.ts";
import { askHost } from "../../../agent/ask.ts";
import { HostError, onAll } from "../../../hosts/steps.ts";
import { plannedFlag } from "./member.ts";

/** @throws HostError if such a voter answers any of the hosts */
export async function requireLeftOutStopped(machines: readonly Machine[], plan: AnyMachinePlan): Promise<void> {
  const plannedUrls = peersIn(plannedFlag(plan, "initial-cluster")).map(({ url }) => url);
  const leftOut = machines
    .flatMap(({ data }) => data.members)
    .filter(({ name, isLearner }) => !isLearner && !machines.some(({ data }) => data.member?.name === name))
    .flatMap(({ name, peerURLs }) => peerURLs.map((url) => [url, name || "without a name"] as const))
    .filter(([url]) => !plannedUrls.includes(url));
  const names = new Map(leftOut);
  const urls = [...names.keys()];
  if (urls.length === 0) return;
  // Only connects, because a peer may demand a certificate.
  const errors = await onAll(machines, (machine) => askHost(machine, "dial", { urls }));
  const running = urls.filter((_, i) => errors.some((each) => each[i] === null));
  if (running.length === 0) return;

  throw new HostError(
    `the restore leaves out old voters that are still running: ${running.map((url) => `${names.get(url)} at ${url}`).join(", ")}`,
    sentence(
      "The old cluster could keep serving beside the restored one, which is a split brain. List their hosts too, or stop etcd there for good.",
    ),
  );
}

// Old voters that a restore leaves out could go on as a second cluster, which also accepts writes.
import { type AnyMachinePlan, type Report, sentence, warning } from "@etcd-ts/cli";
import type { Machine } from "../../hosts/machine.ts";
import type { Host } from "../../hosts/ssh.ts";
import { HostError, onAll } from "../../hosts/steps.ts";

const NOT_FOUND = 127;

/** Only connects, because a peer may demand a certificate. Returns undefined if the host cannot tell. */
async function answers(host: Host, url: string): Promise<boolean | undefined> {
  if (!URL.canParse(url)) return undefined;
  const { hostname, port, protocol } = new URL(url);
  const address = [hostname.replace(/^\[|\]$/g, ""), port || (protocol === "https:" ? "443" : "80")];
  const { code } = await host.run(["timeout", "3", "bash", "-c", 'exec 3<>"/dev/tcp/$1/$2"', "bash", ...address]);
  return code === NOT_FOUND ? undefined : code === 0;
}

/** Returns warnings. @throws HostError if such a voter answers any of the hosts */
export async function requireLeftOutStopped(machines: readonly Machine[], plan: AnyMachinePlan): Promise<Report> {
  const plannedUrls = plan.flags.flatMap((flag) => flag.split(/[=,]/));
  const leftOut = machines
    .flatMap(({ data }) => data.members)
    .filter(({ name, isLearner }) => !isLearner && !machines.some(({ data }) => data.member?.name === name))
    .flatMap(({ name, peerURLs }) => peerURLs.map((url) => [url, name || "without a name"] as const))
    .filter(([url]) => !plannedUrls.includes(url));
  const dialed = await onAll([...new Map(leftOut)], async ([url, name]) => ({
    title: `${name} at ${url}`,
    results: await onAll(machines, ({ host }) => answers(host, url)),
  }));

  const running = dialed.filter(({ results }) => results.includes(true)).map(({ title }) => title);
  if (running.length > 0) {
    throw new HostError(
      `the restore leaves out old voters that still answer: ${running.join(", ")}`,
      sentence(
        "The old cluster could go on beside the restored one. List their hosts too, or stop etcd there for good.",
      ),
    );
  }
  return dialed
    .filter(({ results }) => !results.includes(false))
    .map(({ title }) => warning(`whether the old voter ${title} runs is unknown. Stop it before you go on.`));
}

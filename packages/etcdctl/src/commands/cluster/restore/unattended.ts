// The refusals of a restore with --yes, where a person would have to decide.
import { commandLine, sentence } from "@etcd-ts/cli";
import type { ClusterAccess } from "../../../hosts/cluster-access.ts";
import { isSameMember, membersIn } from "../../../hosts/patroni.ts";
import { HostError, onAll } from "../../../hosts/steps.ts";
import type { Preview } from "./plan.ts";
import { PLAN } from "../common/state-files.ts";

/** An interrupted run advises repeating it, and cannot know that all members have started. */
export function refuseRepetition({ finished }: Preview, access: ClusterAccess): void {
  if (!finished) return;
  throw new HostError(
    `the restore of ${finished.since} is complete, and a new one would discard all writes since then`,
    sentence(`To only check it, run ${access.laterLocation}:`),
    commandLine(access.text("doctor", "--restored", finished.plan.anyMachine.restored)),
    sentence(`For a new restore, repeat this command without --yes, or delete ${PLAN} on each host first.`),
  );
}

/** Without a quorum, no lease ends, so the keys do not show whether Patroni runs. The read then fails, so that the restore can go on. */
export async function refuseRunningPatroni({ clients: { elsewhere } }: Preview, access: ClusterAccess): Promise<void> {
  const scopes = [...new Set(elsewhere.map(({ namespace, scope }) => `${namespace}${scope}/`))];
  const live = await onAll(scopes, async (prefix) =>
    membersIn(await access.run("get", prefix, "--prefix", "--write-out=json")),
  );
  const running = live
    .flat()
    .filter((member) => member.hasLease && elsewhere.some((each) => isSameMember(each, member)));
  if (running.length === 0) return;
  throw new HostError(
    `Patroni still runs on other hosts: ${running.map(({ scope, name }) => `${name} (${scope})`).join(", ")}`,
    sentence(
      "Stop it there, replicas first, or PostgreSQL can lose committed rows. Repeat this command when `patronictl list` no longer has those members.",
    ),
  );
}

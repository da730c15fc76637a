// The refusals of a restore with --yes, where a person would have to decide.
import { commandLine, sentence } from "@etcd-ts/cli";
import type { ClusterAccess } from "../../../hosts/cluster-access.ts";
import { HostError } from "../../../hosts/steps.ts";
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

export function refuseRunningPatroni({ clients: { elsewhere, search } }: Pick<Preview, "clients">): void {
  if (search.isIncomplete) {
    throw new HostError(
      "it is unknown whether Patroni runs on other hosts",
      search.failures.map(({ message, details }) => [sentence(`This command ${message}:`), details]),
      sentence("Repeat this command. If the search fails again, omit --yes, and confirm that no Patroni is running."),
    );
  }

  const running = elsewhere.filter(({ hasLease }) => hasLease && search.hasLeader);
  if (running.length === 0) return;
  throw new HostError(
    `Patroni still runs on other hosts: ${running.map(({ scope, name }) => `${name} (${scope})`).join(", ")}`,
    sentence(
      "Stop it there, replicas first, or PostgreSQL can lose committed rows. Repeat this command when `patronictl list` no longer has those members.",
    ),
  );
}

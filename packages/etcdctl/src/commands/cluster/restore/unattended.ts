// The refusals of a restore with --yes, where a person would have to decide.
import { commandLine, type Report, sentence } from "@etcd-ts/cli";
import type { ClusterAccess } from "../../../hosts/cluster-access.ts";
import { HostError } from "../../../hosts/steps.ts";
import type { Invocation } from "../common/invocation.ts";
import type { Exchange } from "../job/record.ts";
import type { Preview } from "./plan.ts";

export const finishedReport = ({ plan }: Exchange, access: ClusterAccess, invocation: Invocation): Report => [
  sentence(`To check it, run ${access.laterLocation}:`),
  commandLine(access.text("doctor", "--restored", plan.anyMachine.restored)),
  sentence("To remove its record, and to let the units start that it has stopped, run:"),
  commandLine(invocation.with({ command: "unblock" }).filter((word) => word !== "--dry-run")),
];

/** An interrupted run advises repeating it, and cannot know that all members have started. */
export function refuseRepetition({ finished }: Preview, access: ClusterAccess, invocation: Invocation): void {
  if (!finished) return;
  throw new HostError(
    `the restore of ${finished.since} is complete, and a new one would discard all writes since then`,
    finishedReport(finished, access, invocation),
    sentence("For a new restore, repeat this command after that, or without --yes."),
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

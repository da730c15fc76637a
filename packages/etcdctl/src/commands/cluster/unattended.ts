// What --yes does not agree to, because only a person can judge it.
import { commandLine, sentence } from "@etcd-ts/cli";
import type { Checker } from "../../hosts/checker.ts";
import { HostError } from "../../hosts/steps.ts";
import type { Preview } from "./restore-preview.ts";
import { PLAN } from "./work-directory.ts";

/** An interrupted run advises repeating it, and cannot know that all members have started. */
export function refuseRepetition({ finished }: Preview, checker: Checker): void {
  if (!finished) return;
  throw new HostError(
    `the restore of ${finished.since} is complete, and a new one would discard all writes since then`,
    sentence(`To only check it, run ${checker.place}:`),
    commandLine(checker.text("doctor", "--restored", finished.plan.anyMachine.restored)),
    sentence(`For a new restore, repeat this command without --yes, or delete ${PLAN} on each host first.`),
  );
}

// What --yes does not agree to, because only a person can judge it.
import { commandLine, sentence } from "@etcd-ts/cli";
import type { Checker } from "../../hosts/checker.ts";
import { isSameMember, membersIn } from "../../hosts/patroni.ts";
import { HostError, onAll } from "../../hosts/steps.ts";
import { otherDataDir } from "../../hosts/unit-data-dir.ts";
import type { Preview } from "./restore-preview.ts";
import { PLAN } from "./work-directory.ts";

/** An interrupted run advises repeating it, and cannot know that all members have started. */
function refuseRepetition({ finished }: Preview, checker: Checker): void {
  if (!finished) return;
  throw new HostError(
    `the restore of ${finished.since} is complete, and a new one would discard all writes since then`,
    sentence(`To only check it, run ${checker.laterPlace}:`),
    commandLine(checker.text("doctor", "--restored", finished.plan.anyMachine.restored)),
    sentence(`For a new restore, repeat this command without --yes, or delete ${PLAN} on each host first.`),
  );
}

/** An empty directory is a new disk, or a mistake that would start an old member beside the restored ones. */
async function refuseOtherDataDir({ targets }: Preview): Promise<void> {
  await onAll(
    targets.filter(({ state }) => state === "none"),
    async ({ machine }) => {
      const { address, dataDir } = machine;
      const other = await otherDataDir(machine);
      if (other === undefined) return;
      throw new HostError(
        `${address} has no member in ${dataDir}, and the settings of its etcd name ${other}`,
        sentence(`List that host as ${address}:${other}, or correct those settings.`),
      );
    },
  );
}

/** Without a quorum, no lease ends, and the keys say nothing. The read then fails, so that the restore can go on. */
async function refuseRunningPatroni({ clients: { elsewhere } }: Preview, checker: Checker): Promise<void> {
  const namespaces = [...new Set(elsewhere.map(({ namespace }) => namespace))];
  const live = await onAll(namespaces, async (namespace) =>
    membersIn(await checker.run("get", namespace, "--prefix", "--write-out=json"), namespace),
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

/** @throws HostError */
export async function requireSafeUnattended(previewed: Preview, checker: Checker): Promise<void> {
  refuseRepetition(previewed, checker);
  await refuseOtherDataDir(previewed);
  await refuseRunningPatroni(previewed, checker);
}

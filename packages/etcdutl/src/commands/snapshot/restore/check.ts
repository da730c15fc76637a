// The steps after a restore. No file shows that etcd will start on the result, so the running cluster must be asked.
import { commandLine, type Report, sentence, shellCommand } from "@etcd-ts/cli";
import type { Restored } from "@etcd-ts/server/storage";
import { hex } from "../../../print.ts";
import { GENERATED_TOKEN } from "./old-data.ts";
import { isPrintedCommand } from "./options.ts";
import type { Restore } from "./source.ts";

type NewCluster = Pick<Restored, "clusterId" | "revision" | "members">;

/** Returns the value of `doctor --restored`. */
export const restoredText = ({ clusterId, revision }: NewCluster): string => `${hex(clusterId)}:${revision}`;

export const checkCommand = (cluster: NewCluster): string =>
  shellCommand(["etcdctl", "doctor", "--restored", restoredText(cluster)]);

/** No file tells which tokens a cluster has had: its disk may be new, or the directory wrong. */
function tokenCaveat({ options, plan: { token, bump, printsCommands, mode } }: Restore): Report {
  // The plan makes a typed token unique by appending the revision bump.
  const isDerived =
    (isPrintedCommand(options) || printsCommands || mode === "all") &&
    bump.value > 0n &&
    token.value.endsWith(`-${bump.value}`);
  if (isDerived || GENERATED_TOKEN.test(token.value)) return undefined;
  return sentence(
    "If the cluster has had this --initial-cluster-token before, it gets its old ID again, and the following check may pass on the old data too. Then also read a key that differs.",
  );
}

export const checkAdvice = (context: Restore, restored: NewCluster): Report => [
  tokenCaveat(context),
  sentence("When all members run, check that they serve the restored data. Add your usual endpoints and credentials:"),
  commandLine(checkCommand(restored)),
];

/** Returns all steps after a restore in place. */
export function numberedSteps(context: Restore, restored: NewCluster): Report {
  const isAlone = restored.members.length === 1;
  const start = isAlone
    ? "Start etcd with its usual settings."
    : "Restore the other machines, and start etcd on all with its usual settings.";
  return [
    tokenCaveat(context),
    sentence(start, { lead: "1. " }),
    sentence("Check the result. Add your usual endpoints and credentials:", { lead: "2. " }),
    commandLine(checkCommand(restored)),
    sentence("Restart the clients that log in or watch keys: they may hang, or keep old values.", { lead: "3. " }),
  ];
}

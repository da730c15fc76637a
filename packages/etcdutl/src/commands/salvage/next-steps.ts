// What an operator does with the result of `salvage`.
import path from "node:path";
import { shellCommand } from "@etcd-ts/cli";
import type { Salvaged } from "@etcd-ts/server/salvage";
import { asOperand, hex } from "../../print.ts";
import { SALVAGED_FILE, salvageCommand } from "../../salvage-command.ts";

export interface Step {
  readonly text: string;
  readonly commands: readonly string[];
}

export interface Steps {
  /** What to try before a restore, if the cluster has other voters. */
  readonly betterWays: readonly Step[];
  readonly steps: readonly Step[];
}

interface Paths {
  readonly source: string;
  readonly walDir: string | undefined;
  readonly output: string | undefined;
  readonly isDryRun: boolean;
}

/** More than any lost writes, so that no client takes its cached state for the current one. etcd advises this number. */
const BUMP_REVISION = "1000000000";

/** The new folder is beside the old one, and its name is unique, so that a repeated command overwrites nothing. */
const moveAside = (what: string, beside: string): string =>
  `${shellCommand(["mv", what])} "$(${shellCommand(["mktemp", "-d", `${beside}.damaged.XXXX`])})"`;

function betterWays({ hasOtherVoters, member, dataDir }: Salvaged): Step[] {
  if (!hasOtherVoters || dataDir === undefined) return [];
  const name = member ? member.name || hex(member.id) : "NAME";
  return [
    {
      text: "If a majority of the members still works, replace this one. Nothing is lost then:",
      commands: [shellCommand(["etcdctl", "member", "replace", name])],
    },
    {
      text: "If not, compare the data directories of all members, because another one may be intact:",
      commands: [`${shellCommand(["etcdutl", "inspect", asOperand(dataDir)])} OTHER_DIR...`],
    },
  ];
}

export function nextSteps(found: Salvaged, { source, walDir, output = SALVAGED_FILE, isDryRun }: Paths): Steps {
  if (isDryRun) {
    const write = salvageCommand({ source, walDir, output });
    return { betterWays: betterWays(found), steps: [{ text: "Write the snapshot:", commands: [write] }] };
  }
  const { member, members, alarms, hasOtherVoters } = found;
  const dataDir = found.dataDir === undefined ? "DATA_DIR" : path.resolve(found.dataDir);
  const name = member?.name || "NAME";
  const urls = member?.peerUrls.length ? member.peerUrls : ["PEER_URL"];
  const walFlag = walDir === undefined ? [] : ["--wal-dir", walDir];
  const restore = [
    ...["etcdutl", "snapshot", "restore", asOperand(output), "--data-dir", dataDir, ...walFlag, "--name", name],
    ...["--initial-cluster", urls.map((url) => `${name}=${url}`).join(), "--initial-advertise-peer-urls", urls.join()],
    ...["--bump-revision", BUMP_REVISION, "--mark-compacted"],
  ];
  const unknown = ["DATA_DIR", "NAME", "PEER_URL"].filter((word) => restore.includes(word));
  const aside = [moveAside(path.join(dataDir, "member"), dataDir)];
  if (walDir !== undefined) aside.push(moveAside(path.resolve(walDir), path.resolve(walDir)));
  const steps: Step[] = [
    {
      text: `${hasOtherVoters ? "Stop all members" : "Keep etcd stopped"}, and set the old data aside:`,
      commands: aside,
    },
    {
      text: `Restore the snapshot${unknown.length > 0 ? `, with the member's own ${unknown.join(", ")}` : ""}:`,
      commands: [shellCommand(restore)],
    },
    { text: "Start etcd as usual.", commands: [] },
  ];
  if (alarms.length > 0) {
    const commands = alarms.includes("NOSPACE") ? ["etcdctl space recover"] : [];
    if (alarms.some((alarm) => alarm !== "NOSPACE")) commands.push("etcdctl alarm disarm");
    steps.push({ text: `It refuses writes until you clear the alarm ${alarms.join(" and ")}:`, commands });
  }
  if (members.length > 1) {
    steps.push({
      text: "It is then the only member. Add the others again, each with an empty data directory.",
      commands: [],
    });
  }
  return { betterWays: betterWays(found), steps };
}

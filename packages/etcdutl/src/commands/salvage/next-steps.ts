// What an operator does with the result of `salvage`.
import fs from "node:fs";
import path from "node:path";
import { shellCommand } from "@etcd-ts/cli";
import type { Salvaged } from "@etcd-ts/server/salvage";
import { isKeptFolder } from "@etcd-ts/server/tools";
import { ADD_AGAIN, replaceCommand } from "../../member-cure.ts";
import { asOperand } from "../../print.ts";
import { type RestoreFlags, restoreCommandLine } from "../../restore-command.ts";
import { SALVAGED_FILE, salvageCommand } from "../../salvage-command.ts";
import { clusterText, nameIn, votersText } from "../snapshot/restore-members.ts";

export interface Step {
  readonly text: string;
  readonly commands: readonly string[];
}

export interface Steps {
  /** What to try before a restore, if the cluster has other voters. */
  readonly betterWays: readonly Step[];
  readonly steps: readonly Step[];
}

interface Run {
  readonly source: string;
  readonly walDir: string | undefined;
  readonly database?: string | undefined;
  readonly output: string | undefined;
  readonly isDryRun: boolean;
  /** Whether ETCDCTL_ENDPOINTS is set, beside which etcdctl refuses the flag. */
  readonly hasEndpoints: boolean;
  /** The voters that a restore in place would read from the damaged files; undefined if it was not asked. */
  readonly votersOfOldData?: string | undefined;
}

const isSame = (a: string, b: string): boolean => path.resolve(a) === path.resolve(b);

/** Returns whether the source is the member that etcd would start on. */
const isInPlace = ({ files }: Salvaged): boolean =>
  files?.dataDir !== undefined && isSame(files.memberDir, path.join(files.dataDir, "member"));

/** A restore has ended the cluster of a folder that it has set aside. */
export const isKept = ({ files }: Salvaged): boolean => files !== undefined && isKeptFolder(files.memberDir);

function replaceStep({ member, members }: Salvaged, { hasEndpoints }: Run): Step {
  return {
    text:
      "If a majority of the members still works, and has your keys, replace this one. Nothing is lost then.\n" +
      `Add your usual flags for certificates and the user${member ? "" : ", and put in this member's NAME"}:`,
    commands: [replaceCommand({ member, members, hasEndpoints })],
  };
}

function betterWays(found: Salvaged, run: Run): Step[] {
  const { hasOtherVoters, files, isRemoved } = found;
  if (!hasOtherVoters || !files) return [];
  if (isKept(found)) {
    const text =
      "Members stop one after another. Unless inspect has already chosen this folder, compare those of all machines:";
    return [{ text, commands: [shellCommand(["etcdutl", "inspect", asOperand(files.memberDir), "OTHER_DIR"])] }];
  }
  const own = isInPlace(found) ? [asOperand(files.dataDir as string)] : [];
  const logs = run.walDir === undefined ? [] : [...own.map(() => run.walDir as string), "OTHER_WAL_DIR"];
  const inspect = ["etcdutl", "inspect", ...own, "OTHER_DIR", ...logs.flatMap((dir) => ["--wal-dir", dir])];
  return [
    isRemoved
      ? {
          text: `If that cluster still works, it has newer data than these files. Do not restore them: ${ADD_AGAIN}.`,
          commands: [],
        }
      : replaceStep(found, run),
    {
      text: "If not, another directory may be intact or newer. Unless inspect has already chosen this one, compare them all:",
      commands: [shellCommand(inspect)],
    },
  ];
}

/** Returns the log directory with which etcd runs, if the restore needs to be told. */
function walDirOf(found: Salvaged, { walDir }: Run): string | undefined {
  const { files } = found;
  if (files?.dataDir === undefined) return undefined;
  if (walDir !== undefined && !isSame(walDir, path.join(files.memberDir, "wal"))) return path.resolve(walDir);
  const usual = path.resolve(files.dataDir, "member", "wal");
  if (fs.existsSync(usual) || !fs.existsSync(path.dirname(usual))) return undefined;
  return isInPlace(found) ? usual : "WAL_DIR";
}

/** Returns the cluster of only this member; undefined if no file tells which one that is. */
function aloneOf({ member, members, isRemoved, files }: Salvaged): string | undefined {
  if (!member) return files && (isRemoved || members.length === 0) ? "NAME=PEER_URL" : undefined;
  return clusterText(nameIn([], member), member.peerUrls);
}

interface Choice {
  readonly sentences: readonly string[];
  /** Undefined if the restore finds the right members by itself. */
  readonly cluster: string | undefined;
  readonly isForAll: boolean;
}

function choicesOf(found: Salvaged, { votersOfOldData }: Run): Choice[] {
  const { hasOtherVoters, members, member, isRemoved } = found;
  const voters = votersText(members);
  // The restore reads less of damaged files, and may take earlier members for the present ones.
  const isMisread =
    votersOfOldData !== undefined && votersOfOldData !== "" && voters !== "" && votersOfOldData !== voters;
  const alone = isKept(found) ? undefined : aloneOf(found);
  if (!hasOtherVoters) {
    const cluster = members.length > 1 || isRemoved || isMisread || !member ? alone : undefined;
    return [
      { sentences: ["Keep etcd stopped, and restore the snapshot", "The old data is kept"], cluster, isForAll: false },
    ];
  }
  const cluster = isMisread ? voters : undefined;
  const prints = "This prints the command for each machine";
  if (alone === undefined)
    return [{ sentences: ["Stop all members, and restore the snapshot", prints], cluster, isForAll: true }];
  const rest = "On the other machines, move the folder member away before etcd can start, and later add them again";
  // Scripts run the first restore command, so it must be the one that restores.
  return [
    {
      sentences: [
        "Stop all members. If only this machine is left, restore this member alone",
        rest,
        "The old data is kept",
      ],
      cluster: alone,
      isForAll: false,
    },
    {
      sentences: ["Or else, if the other machines are back, even with empty disks, restore all members", prints],
      cluster,
      isForAll: true,
    },
  ];
}

function restoreStep(found: Salvaged, run: Run, { cluster, isForAll, ...choice }: Choice): Step {
  const { files } = found;
  const dataDir = files?.dataDir === undefined ? "DATA_DIR" : path.resolve(files.dataDir);
  const walDir = walDirOf(found, run);
  const flags: RestoreFlags = {
    "data-dir": [dataDir],
    "wal-dir": walDir && [walDir],
    replace: true,
    "initial-cluster": cluster && [cluster],
    "print-commands": isForAll || undefined,
  };
  const unknown = ["DATA_DIR", "WAL_DIR", "NAME=PEER_URL"].filter((word) => [dataDir, walDir, cluster].includes(word));
  const sentences = [...choice.sentences];
  if (unknown.length > 0) sentences.push(`Put in the member's own ${unknown.join(" and ")}`);
  else {
    const identity = cluster && !isForAll ? ", and on another machine its own NAME=PEER_URL" : "";
    sentences.push(`If the source is a copy, put in the --data-dir of etcd${identity}`);
  }
  if (isInPlace(found) && walDir && !run.walDir)
    sentences.push("If etcd runs with another --wal-dir, first salvage again with that flag");
  return { text: `${sentences.join(". ")}:`, commands: [restoreCommandLine(run.output ?? SALVAGED_FILE, flags)] };
}

export function nextSteps(found: Salvaged, run: Run): Steps {
  if (run.isDryRun) {
    const write = salvageCommand({ ...run, output: run.output ?? SALVAGED_FILE });
    return { betterWays: betterWays(found, run), steps: [{ text: "Write the snapshot:", commands: [write] }] };
  }
  const steps = choicesOf(found, run).map((choice) => restoreStep(found, run, choice));
  steps.push({ text: "Start etcd as usual.", commands: [] });
  if (!found.hasOtherVoters && found.members.length > 1)
    steps.push({ text: "Add the learners again, each with an empty data directory.", commands: [] });
  return { betterWays: betterWays(found, run), steps };
}

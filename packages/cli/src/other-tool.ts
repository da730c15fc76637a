// Recognizes a command line that was typed into the wrong one of the two tools.
import fs from "node:fs";
import { withoutPasswords } from "@etcd-ts/formats/secrets";
import { isRepository } from "./repository-flags.ts";
import { restoreFlags } from "./restore-flags.ts";
import { shellCommand } from "./shell.ts";

const ONLY_ON_FILES = ["diff", "hashkv", "inspect", "migrate", "salvage", "verify"];
const ONLY_ON_CLUSTERS = [
  ...[
    "alarm",
    "auth",
    "compaction",
    "context",
    "del",
    "deletions",
    "doctor",
    "downgrade",
    "edit",
    "elect",
    "endpoint",
    "import",
  ],
  ...[
    "lease",
    "lock",
    "make-mirror",
    "member",
    "move-leader",
    "put",
    "revert",
    "role",
    "top",
    "txn",
    "ui",
    "user",
    "watch",
  ],
];
/** etcdctl has these too, and reads a file with --from. */
const READING = ["export", "get", "history", "ls", "space"];
const OF_BACKUP = ["list", "prune", "restore", "run", "status", "verify"];

const isSource = (word: string): boolean => !word.startsWith("-") && (isRepository(word) || fs.existsSync(word));

function forEtcdctl(before: readonly string[], name: string, rest: readonly string[]): readonly string[] | undefined {
  if (ONLY_ON_FILES.includes(name)) return ["etcdutl", name, ...before, ...rest];
  const isAdded = (word: string): boolean =>
    restoreFlags().some(({ isExtra, long }) => isExtra && long === word.split("=")[0]);
  if (name === "snapshot" && rest.some(isAdded)) return ["etcdutl", name, ...rest];
  if (name !== "restore") return undefined;
  return [...(rest.some(isRepository) ? ["etcdctl", "backup"] : ["etcdutl", "snapshot"]), name, ...before, ...rest];
}

function forEtcdutl(before: readonly string[], name: string, rest: readonly string[]): readonly string[] | undefined {
  const [first = "", ...further] = rest;
  const hasFlag = (pattern: RegExp): boolean => [...before, ...rest].some((word) => pattern.test(word));
  if (name === "restore") return ["etcdutl", "snapshot", name, ...before, ...rest];
  if (["deletions", "revert", "ui"].includes(name) && isSource(first) && !hasFlag(/^--from(=|$)/)) {
    return ["etcdctl", name, ...before, `--from=${first}`, ...further];
  }
  const isOfEtcdctl =
    ONLY_ON_CLUSTERS.includes(name) ||
    (name === "backup" && OF_BACKUP.includes(first)) ||
    (READING.includes(name) && hasFlag(/^--(from|endpoints)(=|$)/));
  return isOfEtcdctl ? ["etcdctl", name, ...before, ...rest] : undefined;
}

/**
 * Returns a line with the command line that does what was meant; empty if there is none. Call it after a usage error.
 * @param name the word of `argv` that names a command
 */
export function otherToolAdvice(tool: "ctl" | "utl", argv: readonly string[], name: string | undefined): string {
  const at = argv.indexOf(name ?? "");
  if (name === undefined || at < 0) return "";
  if (name === "bbolt") return "To examine or repair a database, use etcdutl verify, inspect or salvage.\n";
  const words = (tool === "ctl" ? forEtcdctl : forEtcdutl)(argv.slice(0, at), name, argv.slice(at + 1));
  if (!words) return "";
  const isFileRestore = tool === "ctl" && name === "restore" && words[0] === "etcdutl";
  const allMembers =
    "That restores one data directory. To restore all members over SSH, see `etcdctl cluster restore --help`.\n";
  return `Run this instead: ${shellCommand(withoutPasswords(words))}\n${isFileRestore ? allMembers : ""}`;
}

// The result of `salvage`, as text and as JSON.
import { alignColumns, type Colors, fromBytes, humanBytes, jsonBytes, terminalText } from "@etcd-ts/cli";
import { DEFAULT_PREFIX, placeOf, prefixesOf } from "@etcd-ts/kubernetes";
import type { KeyDoubt, Salvaged } from "@etcd-ts/server/salvage";
import { hex } from "../../print.ts";
import { counted, lossSentence } from "./loss.ts";
import type { Step, Steps } from "./next-steps.ts";

export interface Report {
  readonly found: Salvaged;
  /** Undefined for a dry run. */
  readonly output: string | undefined;
  readonly steps: Steps;
}

/** The text lists this many items of each kind. JSON has all. */
const LISTED_MAX = 20;
const KEY_BYTES_MAX = 200;
const DOUBTS: readonly KeyDoubt[] = ["missing", "outdated", "revived", "damaged"];
const BY_URGENCY: readonly KeyDoubt[] = ["damaged", "missing", "outdated", "revived"];
const PREFIXES = [DEFAULT_PREFIX, ...prefixesOf("/kubernetes.io")];
const ROOTS = {
  newest: "",
  older: ", from its other meta page",
  search: ", from a root page that was found by a search",
  none: ", from single pages",
} as const;

const indented = (lines: readonly string[]): string => lines.map((line) => `  ${line}\n`).join("");

function listed(lines: readonly string[], count = lines.length): string[] {
  const more = count > LISTED_MAX ? [`and ${count - LISTED_MAX} more; -w json lists all`] : [];
  return [...lines.slice(0, LISTED_MAX), ...more];
}

const spansText = (spans: Salvaged["lostRevisions"]): string =>
  listed(spans.map(({ from, to }) => (from === to ? `${from}` : `${from} to ${to}`))).join(", ");

type ObjectCounts = { readonly resource: string; readonly namespace: string } & Record<KeyDoubt, number>;

const total = (group: ObjectCounts): number => DOUBTS.reduce((sum, doubt) => sum + group[doubt], 0);

/** Counts the doubtful objects of Kubernetes by kind and namespace, the largest group first. */
function objectCounts({ doubtfulKeys }: Salvaged): ObjectCounts[] {
  const groups = new Map<string, ObjectCounts>();
  for (const { key, doubt } of doubtfulKeys) {
    const place = placeOf(fromBytes(key), PREFIXES);
    if (!place) continue;
    const { resource, namespace } = place;
    const name = `${resource}/${namespace}`;
    const group = groups.get(name) ?? { resource, namespace, missing: 0, outdated: 0, revived: 0, damaged: 0 };
    group[doubt]++;
    groups.set(name, group);
  }
  return [...groups.values()].sort((a, b) => total(b) - total(a));
}

/** Returns the lines that say what is in doubt, safe for a terminal. */
export function doubtsText(found: Salvaged): string {
  const { doubts, lostRevisions, lostEntries, doubtfulKeys } = found;
  let text = `In doubt:\n${indented(listed(doubts).map((line) => terminalText(line)))}`;
  if (found.isOnlyUncommitted)
    text +=
      "That is usual after a kill. Each of those writes was acknowledged or timed out, so the snapshot keeps them.\n";
  if (lostRevisions.length > 0) {
    text += `Revisions without a copy in the database: ${spansText(lostRevisions)}\n`;
    text +=
      "  A key that was last written in one of them is missing or outdated, unless the log still had that write.\n";
  }
  if (lostEntries.length > 0) text += `Lost entries of the log: ${spansText(lostEntries)}\n`;
  if (doubtfulKeys.length === 0) return text;
  const worstFirst = doubtfulKeys.toSorted((a, b) => BY_URGENCY.indexOf(a.doubt) - BY_URGENCY.indexOf(b.doubt));
  const keyLines = worstFirst.slice(0, LISTED_MAX).map(({ key, doubt }) => {
    const shown = terminalText(key.subarray(0, KEY_BYTES_MAX));
    return `may be ${doubt.padEnd(8)}  ${shown}${key.length > KEY_BYTES_MAX ? "..." : ""}`;
  });
  if (!found.isLossKnown) text += "Keys that are not listed below may be missing or wrong too.\n";
  text += `${counted(doubtfulKeys.length, "key")} to check:\n${indented(listed(keyLines, doubtfulKeys.length))}`;
  const groups = objectCounts(found);
  if (groups.length === 0) return text;
  const rows = groups.map((group) => [
    String(total(group)),
    `${group.resource}${group.namespace && ` in ${group.namespace}`}`,
  ]);
  return `${text}Kubernetes objects among them:\n${indented(listed(alignColumns(rows).trimEnd().split("\n")))}`;
}

const stepsText = (steps: readonly Step[], { isNumbered }: { readonly isNumbered: boolean }): string =>
  steps
    .map(
      ({ text, commands }, i) =>
        `${isNumbered ? `${i + 1}. ` : ""}${text}\n${indented(commands.map((each) => ` ${each}`))}`,
    )
    .join("");

function nextText({ betterWays, steps, hasAlternatives, remark }: Steps): string {
  const title = hasAlternatives ? "To restore, stop all members." : betterWays.length > 0 ? "To restore:" : "Next:";
  const isNumbered = steps.length > 1 && !hasAlternatives;
  return `${title}\n${remark === undefined ? "" : `${terminalText(remark)}\n`}${stepsText(steps, { isNumbered })}`;
}

export function reportText({ found, output, steps }: Report, colors: Colors): string {
  const { damage, database, replayed, sizeBytes = 0, auth } = found;
  const parts = found.isComplete && damage.length === 0 ? [] : [`${terminalText(lossSentence(found))}\n`];
  if (damage.length > 0) parts.push(`Damage:\n${indented(listed(damage).map((line) => terminalText(line)))}`);
  const used = [
    ...(database ? [`${terminalText(database.path)}${ROOTS[database.root]}`] : []),
    ...(replayed ? [`the entries ${replayed.from} to ${replayed.to} of the log`] : []),
  ];
  const others = [counted(found.leases, "lease"), counted(found.users, "user"), counted(found.roles, "role")];
  const result = [
    `${counted(found.keys, "key")} at revision ${found.revision}`,
    [...others, found.members.length > 0 ? counted(found.members.length, "member") : "no readable member list"].join(
      ", ",
    ),
    auth === "unknown"
      ? colors.bad(
          "authentication is OFF in the result, because its setting could not be read: set it up again before clients connect",
        )
      : `authentication is ${auth}`,
  ];
  const title =
    output === undefined ? "Would salvage" : `Salvaged into ${terminalText(output)} (${humanBytes(sizeBytes)})`;
  parts.push(`Used:\n${indented(used)}${title}:\n${indented(result)}`);
  const unread = found.files?.otherSources.map((dir) => terminalText(dir)) ?? [];
  if (unread.length > 0)
    parts.push(`Not read. If one of these has your keys, salvage it by name:\n${indented(unread)}`);
  parts.push(found.isComplete ? `${colors.good("Complete:")} this is all that the files held.\n` : doubtsText(found));
  if (steps.betterWays.length > 0) {
    const title = found.isRemoved ? "This member was removed from its cluster" : "This cluster has other voters";
    parts.push(`${title}. ${stepsText(steps.shownWays, { isNumbered: false })}`);
  }
  parts.push(nextText(steps));
  return parts.join("\n");
}

export function reportJson({ found, output, steps }: Report): object {
  const {
    isComplete,
    isTreeStale,
    isOnlyUncommitted,
    files,
    database,
    replayed,
    doubtfulKeys,
    members,
    member,
    sizeBytes,
    ...rest
  } = found;
  return {
    verdict: isComplete ? "complete" : "doubtful",
    loss: lossSentence(found),
    output: output ?? null,
    sizeBytes: sizeBytes ?? null,
    database: database ?? null,
    replayed: replayed ?? null,
    ...rest,
    otherSources: files?.otherSources ?? [],
    doubtfulKeys: doubtfulKeys.map(({ key, doubt }) => ({ key: jsonBytes(key), doubt })),
    kubernetes: objectCounts(found),
    memberId: member ? hex(member.id) : null,
    members: members.map(({ id, name, peerUrls, isLearner }) => ({ id: hex(id), name, peerUrls, isLearner })),
    ...(steps.remark !== undefined && { remark: steps.remark }),
    next: [...steps.betterWays, ...steps.steps],
  };
}

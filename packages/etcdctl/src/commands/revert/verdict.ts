// Tells the user what a rescue has brought back, what it has not, and what to do next.
import { fromBytes, keyText, shellCommand, terminalText, toBytes } from "@etcd-ts/cli";
import { type Judged, RESTART_ADVICE } from "@etcd-ts/kubernetes";
import { keyCountText } from "../../args/keys.ts";
import { GROUP_KEYS, type Judging, Transactions, type Verdict, type WantedKey } from "../../changes/index.ts";
import type { Connected } from "../../context.ts";

const LABELS: Readonly<Record<Judged["result"], string>> = {
  missing: "still missing",
  replaced: "replaced by a new one",
  different: "different",
  restored: "restored",
  present: "already present",
};
/** Claims, volumes and Secrets are named beyond these numbers. */
const NAMES_MAX = { unfulfilled: 20, fulfilled: 5 };

/** Judges the keys of any application by their values. */
export async function judgeKeys(connected: Connected, keys: readonly WantedKey[], run: Judging): Promise<Judged[]> {
  const transactions = new Transactions(connected);
  const judged: Judged[] = [];
  for (let at = 0; at < keys.length; at += GROUP_KEYS) {
    const group = keys.slice(at, at + GROUP_KEYS);
    const stored = await transactions.read(
      group.map(({ key }) => key),
      0,
    );
    for (const [i, { key, state }] of group.entries()) {
      const [name, now] = [fromBytes(key), stored[i]];
      const isOld = (kv: typeof now): boolean =>
        kv !== undefined && state !== undefined && Buffer.compare(kv.value, state.value) === 0;
      // What has happened to a key since an earlier rescue is not this one's concern.
      const wasOld = async (): Promise<boolean> =>
        now !== undefined &&
        now.version > 1 &&
        isOld((await transactions.readUnlessCompacted([key], now.createRevision))?.[0]);
      const isWritten = run.written.has(name);
      const isBack = (run.isDryRun && isWritten) || isOld(now) || (await wasOld());
      const result = isBack ? (isWritten ? "restored" : "present") : now ? "replaced" : "missing";
      // The owner of a key with a lease puts it again, or has let it expire.
      const isFulfilled = isBack || (state?.lease !== 0n && !isWritten);
      judged.push({
        key: name,
        title: keyText(key),
        name,
        result,
        isFulfilled,
        isPrecious: false,
        isTerminating: false,
        hasOwner: false,
      });
    }
  }
  return judged;
}

function linesOf(label: string, group: readonly Judged[]): string[] {
  const [first] = group;
  if (!first) return [];
  const precious = group.filter(({ isPrecious }) => isPrecious);
  const max = first.isFulfilled ? NAMES_MAX.fulfilled : NAMES_MAX.unfulfilled;
  const shown = [...precious, ...group.filter(({ isPrecious }) => !isPrecious).slice(0, max)];
  const names = shown.map(
    ({ title, isTerminating }) => `${terminalText(title)}${isTerminating ? " (terminating)" : ""}`,
  );
  if (shown.length < group.length) names.push(`and ${group.length - shown.length} more`);
  const start = `  ${group.length} ${label}:`;
  return first.isFulfilled ? [`${start} ${names.join(", ")}`] : [start, ...names.map((name) => `    ${name}`)];
}

/** Returns values for --replace: names as far as they are few and clear, else keys, kinds or folders. */
export function replaceWord(
  objects: readonly Pick<Judged, "key" | "name">[],
  all: readonly Pick<Judged, "name">[] = [],
): string {
  const isClear = (name: string): boolean => all.filter((each) => each.name === name).length === 1;
  const names =
    objects.length > NAMES_MAX.unfulfilled
      ? objects.map(({ key }) => key.slice(0, key.lastIndexOf("/") + 1) || key)
      : objects.map(({ key, name }) => (isClear(name) ? name : key));
  const quoted = [...new Set(names)].map((name) => (/[",]/.test(name) ? `"${name.replaceAll('"', '""')}"` : name));
  return `--replace=${quoted.join(",")}`;
}

function nextSteps(open: readonly Judged[], all: readonly Judged[]): string[] {
  const held = open.filter(({ result, isTerminating }) => result !== "missing" || isTerminating);
  return [
    held.length > 0 &&
      `To put the old ones in the place of those that exist, repeat the command with ${shellCommand([replaceWord(held, all)])}`,
    held.length < open.length &&
      "For the missing ones, follow the warnings above and repeat the command, or leave them out with --exclude",
  ].filter((step) => typeof step === "string");
}

/** @param furtherFailure why the request is not fulfilled, even if all these keys are back */
export function verdictOn(judged: readonly Judged[], { isDryRun }: Judging, furtherFailure?: string): Verdict {
  const results = Object.keys(LABELS) as Judged["result"][];
  const having = (result: string, from: readonly Judged[]): Judged[] => from.filter((each) => each.result === result);
  const open = judged
    .filter(({ isFulfilled }) => !isFulfilled)
    .sort((a, b) => Number(b.isPrecious) - Number(a.isPrecious));
  const done = judged.filter(({ isFulfilled }) => isFulfilled);
  const lines = [
    isDryRun ? "Expected verdict:" : "Verdict, read back from the cluster:",
    ...[...new Set(open.map(({ result }) => result))].flatMap((result) =>
      linesOf(LABELS[result], having(result, open)),
    ),
    ...linesOf(LABELS.restored, having("restored", done)),
    ...linesOf(LABELS.present, having("present", done)),
    ...linesOf("different, and left as they are", having("different", done)),
    ...linesOf("replaced by new ones that serve as well", having("replaced", done)),
    ...linesOf("left to their owners to make again", having("missing", done)),
    ...(!isDryRun &&
    judged.some(({ hasOwner, result, isFulfilled }) => hasOwner && (result === "restored" || !isFulfilled))
      ? [RESTART_ADVICE]
      : []),
  ];
  const own =
    open.length > 0
      ? [`${keyCountText(open.length)} ${open.length === 1 ? "is" : "are"} not back`, ...nextSteps(open, judged)].join(
          ". ",
        )
      : undefined;
  const failure = own ?? furtherFailure;
  const keys = results.map(
    (result) => [result, having(result, judged).map(({ key }) => keyText(toBytes(key)))] as const,
  );
  return {
    text: `${lines.join("\n")}\n`,
    json: { fulfilled: failure === undefined, ...Object.fromEntries(keys) },
    failure,
  };
}

// Deletes the keys that a preview has shown under a prefix, with the engine of `revert`. Keys that other clients have
// written since are spared.
import { randomUUID } from "node:crypto";
import { keyText } from "@etcd-ts/cli";
import { isKubernetes } from "@etcd-ts/kubernetes";
import { leasedKeys } from "@etcd-ts/sources";
import { keyCountText, prefixRange } from "../../args/keys.ts";
import { type ChangeOptions, makeChanges, Transactions, type WantedState } from "../../changes/index.ts";
import type { Connected } from "../../context.ts";
import { memberKeys } from "../../sources/cluster-keys.ts";
import { KeyFile } from "../import/key-file.ts";
import { withChecks } from "../revert/kubernetes.ts";
import { hasEnded, KUBERNETES_WARNING } from "./key-edits.ts";
import { keyOf } from "./names.ts";
import type { Undoable } from "./undo-log.ts";
import { CHANGE_DEFAULTS, type Outcome, type Writing } from "./writing.ts";

export interface FolderDeletion {
  readonly action: "deleteFolder";
  readonly key: string;
}

const LISTED_KEYS = 200;

function prefixOf(writing: Writing, { key }: FolderDeletion): Uint8Array {
  const prefix = keyOf(key);
  if (prefix.length === 0) throw new Error("the page does not delete all keys at once; choose a folder");
  writing.requireInside(prefix);
  return prefix;
}

export async function previewFolderDeletion(writing: Writing, request: FolderDeletion, signal: AbortSignal) {
  const span = prefixRange(prefixOf(writing, request));
  const keys = memberKeys(await writing.connect(signal));
  const { kvs, count, revision } = await keys.read({ ...span, revision: 0, limit: LISTED_KEYS, keysOnly: true });
  const [sample] = (await keys.read({ ...span, revision, limit: 1, keysOnly: false })).kvs;
  const more = count > kvs.length ? [`(and ${keyCountText(count - kvs.length)} more)`] : [];
  return {
    lines: [`${keyCountText(count)}:`, ...kvs.map(({ key }) => `- ${keyText(key)}`), ...more],
    warning: sample && isKubernetes(sample) ? KUBERNETES_WARNING : undefined,
    question: undefined,
    isEmpty: count === 0,
    revision,
  };
}

/** Returns the keys of a file that pass a test of their names, with their saved states or as deletions. */
function wantedOf(saved: KeyFile, isDeletion: boolean, keeps: (key: Uint8Array) => boolean = () => true): WantedState {
  return {
    // A new one each time: the page never continues an earlier run.
    id: randomUUID(),
    readableKey: saved.readableKey,
    *groups() {
      for (const group of saved.groups()) {
        const kept = group.filter(({ key }) => keeps(key));
        if (kept.length > 0) yield isDeletion ? kept.map(({ key }) => ({ key, state: undefined })) : kept;
      }
    },
    undoText: async () => "",
  };
}

/** Counts the missing keys whose leases have ended. */
async function countExpired(connected: Connected, saved: KeyFile): Promise<number> {
  const ended = new Map<bigint, boolean>();
  let count = 0;
  for (const group of saved.groups()) {
    const keys: Uint8Array[] = [];
    for (const { key, state: { lease = 0n } = {} } of group) {
      if (!ended.has(lease)) ended.set(lease, await hasEnded(connected, lease));
      if (ended.get(lease)) keys.push(key);
    }
    count += (await new Transactions(connected).read(keys, 0)).filter((stored) => !stored).length;
  }
  return count;
}

/** `undoable` is set if a key may have been deleted, even if the run has failed. @param revision that of the preview */
export async function deleteFolder(
  writing: Writing,
  request: FolderDeletion,
  revision: number,
): Promise<{ readonly outcome: Outcome; readonly undoable: Undoable }> {
  const prefix = prefixOf(writing, request);
  const shared = await writing.connect();
  const run = (
    wanted: (connected: Connected, report: (line: string) => void) => WantedState,
    options: Partial<ChangeOptions>,
  ) =>
    writing.capture(shared, (context, connected) => {
      const report = (line: string): void => context.io.err.write(`${line}\n`);
      return makeChanges(context, connected, wanted(connected, report), { ...CHANGE_DEFAULTS, ...options });
    });
  const saved = new KeyFile();
  await saved.copy(leasedKeys(memberKeys(shared), prefixRange(prefix), revision)).catch((error: unknown) => {
    saved[Symbol.dispose]();
    throw error;
  });
  const outcome = await run(() => wantedOf(saved, true), { unchangedSince: revision });

  async function undo(detaches: boolean) {
    const { encryption } = writing.options;
    const restored: Parameters<typeof run>[0] = (connected, report) =>
      withChecks(connected, wantedOf(saved, false), { prefix: undefined, excluded: [], encryption, report });
    const { isDone, err } = await run(restored, { keepsExisting: true, endedLeases: detaches ? "detach" : "skip" });
    if (!isDone) throw new Error(err.trim().replace(/^Error: /m, ""));
    const expired = detaches ? 0 : await countExpired(shared, saved);
    if (expired === 0) return {};
    const left = `${keyCountText(expired)} whose lease has ended`;
    return { question: `All keys are back, except ${left}. Without a lease, a key will never expire.` };
  }
  const title = `Deleted ${keyCountText(outcome.changed)} under ${keyText(prefix)}`;
  return { outcome, undoable: { title, undo, [Symbol.dispose]: () => saved[Symbol.dispose]() } };
}

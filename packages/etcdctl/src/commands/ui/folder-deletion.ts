// Deletes the keys that a preview has shown under a prefix, with the engine of `revert`. Keys that other clients have
// written since are spared.
import { randomUUID } from "node:crypto";
import { keyCountText, keyText, mapBounded } from "@etcd-ts/cli";
import { isKubernetes } from "@etcd-ts/kubernetes";
import { leasedKeys } from "@etcd-ts/sources";
import {
  type ChangeOptions,
  type Connection,
  hasEnded,
  SavedKeys,
  Transactions,
  type WantedState,
  withChecks,
} from "@etcd-ts/undo";
import { prefixRange } from "../../args/keys.ts";
import { CALLS_AT_ONCE_MAX } from "../../limits.ts";
import { KUBERNETES_WARNING } from "./key-edits.ts";
import { keyOf } from "./names.ts";
import type { Undoable } from "./undo-log.ts";
import type { Writing } from "./writing.ts";

export interface FolderDeletion {
  readonly action: "deleteFolder";
  readonly key: string;
}

const LISTED_KEYS = 200;
const NAMED_KEYS = 10;

function prefixOf(writing: Writing, { key }: FolderDeletion): Uint8Array {
  const prefix = keyOf(key);
  if (prefix.length === 0) throw new Error("the page does not delete all keys at once; choose a folder");
  writing.requireInside(prefix);
  return prefix;
}

export async function previewFolderDeletion(writing: Writing, request: FolderDeletion, signal: AbortSignal) {
  const span = prefixRange(prefixOf(writing, request));
  const { keys } = await writing.connect(signal);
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

/** Returns the keys of a file with their saved states, or as deletions. */
function wantedOf(saved: SavedKeys, isDeletion: boolean): WantedState {
  return {
    // A new one each time: the page never continues an earlier run.
    id: randomUUID(),
    readableKey: saved.readableKey,
    *groups() {
      for (const group of saved.groups())
        yield isDeletion ? group.map(({ key }) => ({ key, state: undefined })) : group;
    },
    undoText: async () => "",
  };
}

/** Saves the keys that have not changed since a revision, and returns the first of the others, with their number. */
async function saveUnchanged(connected: Connection, prefix: Uint8Array, revision: number, saved: SavedKeys) {
  const spared = { count: 0, names: [] as string[] };
  async function* unchanged() {
    for await (const { keys } of leasedKeys(connected.keys, prefixRange(prefix), 0)) {
      for (const { stored } of keys) {
        if (stored.modRevision > revision && spared.count++ < NAMED_KEYS) spared.names.push(keyText(stored.key));
      }
      yield { keys: keys.filter(({ stored }) => stored.modRevision <= revision) };
    }
  }
  await saved.copy(unchanged());
  return spared;
}

/** Counts the saved keys that are not back: those whose leases have ended, and those with another value. */
async function countUnrestored(connected: Connection, saved: SavedKeys) {
  const ended = new Map<bigint, boolean>();
  const counts = { expired: 0, replaced: 0 };
  for (const group of saved.groups()) {
    const stored = await new Transactions(connected).read(
      group.map(({ key }) => key),
      0,
    );
    const leases = new Set(group.flatMap(({ state }, at) => (stored[at] ? [] : (state?.lease ?? []))));
    const unknown = [...leases].filter((lease) => !ended.has(lease));
    await mapBounded(unknown, CALLS_AT_ONCE_MAX, async (lease) => ended.set(lease, await hasEnded(connected, lease)));
    for (const [at, { state: { lease = 0n, value = Uint8Array.of() } = {} }] of group.entries()) {
      const now = stored[at];
      if (!now && ended.get(lease)) counts.expired++;
      // A controller updates its objects at once.
      if (now && !isKubernetes(now) && Buffer.compare(now.value, value) !== 0) counts.replaced++;
    }
  }
  return counts;
}

/** A run that has failed may have deleted keys too. @param revision that of the preview */
export async function deleteFolder(
  writing: Writing,
  request: FolderDeletion,
  revision: number,
): Promise<{ readonly undoable: Undoable | undefined; readonly problem: string | undefined }> {
  const prefix = prefixOf(writing, request);
  const connection = await writing.connectForRun();
  const report = (line: string): void => writing.log(`${line}\n`);
  const change = async (wanted: WantedState, options: Partial<ChangeOptions>) => {
    using run = await writing.plan(connection, withChecks(connection, wanted, writing.checks), { ...options, report });
    return await writing.carryOut(connection, run);
  };
  const saved = new SavedKeys();
  const deleteSaved = async () => {
    const spared = await saveUnchanged(connection, prefix, revision, saved);
    const outcome = saved.count > 0 ? await change(wantedOf(saved, true), { unchangedSince: revision }) : undefined;
    const names = `${spared.names.join(", ")}${spared.count > NAMED_KEYS ? ", …" : ""}`;
    const left =
      spared.count > 0 && `Left ${keyCountText(spared.count)} that others have written since the preview: ${names}`;
    return { outcome, problem: [outcome?.problem, left].filter(Boolean).join(". ") || undefined };
  };
  const dispose = (): void => saved[Symbol.dispose]();
  const { outcome, problem } = await deleteSaved().catch((error: unknown) => {
    dispose();
    throw error;
  });
  if (!outcome?.undo) {
    dispose();
    return { undoable: undefined, problem };
  }

  async function undo(detaches: boolean) {
    const { problem } = await change(wantedOf(saved, false), {
      keepsExisting: true,
      endedLeases: detaches ? "detach" : "skip",
    });
    if (problem) throw new Error(problem);
    const { expired, replaced } = await countUnrestored(connection, saved);
    const note =
      replaced > 0 ? `Left ${keyCountText(replaced)} that others have written since the deletion.` : undefined;
    if (expired === 0) return { note };
    const left = `${keyCountText(expired)} whose lease has ended`;
    return { question: `The undo has skipped ${left}. Without a lease, a key will never expire.` };
  }
  const title = `Deleted ${keyCountText(outcome.deleted)} under ${keyText(prefix)}`;
  return { problem, undoable: { title, undo, [Symbol.dispose]: dispose } };
}

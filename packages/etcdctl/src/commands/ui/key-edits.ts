// Creates, saves, renames and deletes one key. Each is one transaction, which fails if the key is not as in the preview.
import { hex16, humanBytes, keyText, toBytes } from "@etcd-ts/cli";
import { compare, deleteOp, putOp } from "@etcd-ts/client";
import { type KeyValue, Lease } from "@etcd-ts/client/wire";
import { isApiServerValue } from "@etcd-ts/kubernetes";
import { type Connection, checkChanges, hasEnded, Transactions } from "@etcd-ts/undo";
import type { Connected } from "../../context.ts";
import { errorText, isTransient } from "../../errors.ts";
import { asStored, EXACT, type Layout } from "../edit/layout.ts";
import { difference } from "./difference.ts";
import { keyOf } from "./names.ts";
import { markSpaces } from "./spaces.ts";
import type { Undoable } from "./undo-log.ts";
import { leaseId } from "./value-calls.ts";
import type { Writing } from "./writing.ts";

export type KeyEdit =
  | { readonly action: "create"; readonly key: string; readonly text: string; readonly ttlSeconds?: number | undefined }
  | {
      readonly action: "save";
      readonly key: string;
      readonly text: string;
      readonly layout?: Layout;
      /** The lease of the key when the edit began. A key that has been deleted since gets it again. */
      readonly lease?: string | undefined;
      /** The user has revealed the value, so the preview may show it. */
      readonly isRevealed?: boolean;
    }
  | { readonly action: "rename"; readonly key: string; readonly to: string }
  | { readonly action: "delete"; readonly key: string };

type State = Pick<KeyValue, "value" | "lease">;

interface Step {
  readonly key: Uint8Array;
  readonly before: KeyValue | undefined;
  readonly after: State | undefined;
}

export const KUBERNETES_WARNING =
  "This deletes behind the API server of Kubernetes: no finalizer or webhook runs. Prefer kubectl delete.";

const ESCAPES: Readonly<Record<string, string>> = { "\\t": "a tab", "\\n": "a newline", "\\r": "a carriage return" };
const NOTHING = Uint8Array.of();

const isSame = (a: State | undefined, b: State | undefined): boolean =>
  a && b ? a.lease === b.lease && Buffer.compare(a.value, b.value) === 0 : a === b;

const leaseQuestion = (key: Uint8Array, lease: bigint): string =>
  `The lease ${hex16(lease)} of ${keyText(key)} has ended. Without a lease, the key will never expire.`;

/** A typed name looks the same in the preview, whether its backslashes were meant as escapes or not. */
function escapesWarning(name: string): string | undefined {
  const escapes = name.match(/\\(?:x..|u....|U.{8}|.)/g)?.filter((each) => !/^\\["\\]$/.test(each)) ?? [];
  if (escapes.length === 0) return undefined;
  const list = [...new Set(escapes)].map((each) => `${each} is ${ESCAPES[each] ?? "one special character"}`);
  return `In this name, ${list.join(", and ")}. For a backslash, go back and type \\\\.`;
}

/** Returns false if another client has changed one of the keys. */
async function commit(connected: Connected, steps: readonly Step[]): Promise<boolean> {
  const request = {
    compare: steps.map(({ key, before }) => compare(key, "mod", "=", before?.modRevision ?? 0)),
    success: steps.map(({ key, after }) => (after ? putOp(key, after.value, { lease: after.lease }) : deleteOp(key))),
  };
  try {
    return (await new Transactions(connected).send(request)).succeeded;
  } catch (error) {
    if (!isTransient(error)) throw error;
    throw new Error(`the change may or may not have been made: ${errorText(error)}`);
  }
}

async function undo(connected: Connected, done: readonly Step[], detaches: boolean) {
  const keys = done.map(({ key }) => key);
  const stored = await new Transactions(connected).read(keys, 0);
  const refusal = (key: string) => new Error(`nothing was undone: ${key} has changed since`);
  const steps: Step[] = [];
  for (const [at, { key, before, after }] of done.entries()) {
    const now = stored[at];
    const hasExpired = !now && after !== undefined && (await hasEnded(connected, after.lease));
    if (!isSame(now, after) && !hasExpired) throw refusal(keyText(key));
    const isDetached = before !== undefined && (await hasEnded(connected, before.lease));
    if (isDetached && !detaches) return { question: leaseQuestion(key, before.lease) };
    steps.push({ key, before: now, after: isDetached ? { value: before.value, lease: 0n } : before });
  }
  if (!(await commit(connected, steps))) throw refusal(keys.map((key) => keyText(key)).join(" or "));
  const [oldName, newName] = keys;
  return { renamed: oldName && newName && { from: keyText(newName), to: keyText(oldName) } };
}

interface Planned {
  readonly title: string;
  readonly steps: readonly [Step, ...Step[]];
  readonly lines: readonly string[];
  readonly warning?: string | undefined;
  /** Set if a key would lose its lease. */
  readonly question?: string | undefined;
}

async function plan(writing: Writing, connected: Connected & Connection, edit: KeyEdit): Promise<Planned> {
  const read = async (name: string): Promise<Pick<Step, "key" | "before">> => {
    const key = keyOf(name);
    if (key.length === 0) throw new Error("the key must not be empty");
    writing.requireInside(key);
    return { key, before: (await new Transactions(connected).read([key], 0))[0] };
  };
  const { key, before } = await read(edit.key);
  const name = keyText(key);
  const isObject = before !== undefined && isApiServerValue(before.value);
  if (isObject && (edit.action === "save" || edit.action === "rename"))
    throw new Error(`${name} is a Kubernetes object; change it with kubectl`);
  if (edit.action === "create") {
    if (before) throw new Error(`${name} exists already`);
    const { ttlSeconds = 0 } = edit;
    if (!Number.isSafeInteger(ttlSeconds) || ttlSeconds < 0)
      throw new Error("the TTL must be a whole number of seconds, such as 300");
    const value = toBytes(edit.text);
    const head = `${markSpaces(name)}: ${humanBytes(value.length)}${ttlSeconds ? `, expires after ${ttlSeconds} s` : ""}`;
    const lines = [head, ...difference(NOTHING, value)];
    return {
      title: `Created ${name}`,
      steps: [{ key, before, after: { value, lease: 0n } }],
      lines,
      warning: escapesWarning(name),
    };
  }
  if (edit.action === "save") {
    const value = toBytes(asStored(edit.text, edit.layout ?? EXACT));
    const lease = before?.lease ?? (edit.lease ? leaseId(edit.lease) : 0n);
    const isDetached = !before && (await hasEnded(connected, lease));
    return {
      title: `Saved ${name}`,
      steps: [{ key, before, after: { value, lease: isDetached ? 0n : lease } }],
      lines: difference(before?.value ?? NOTHING, value, edit.isRevealed ? undefined : key),
      question: isDetached ? leaseQuestion(key, lease) : undefined,
    };
  }
  if (!before) throw new Error(`${name} does not exist`);
  const removal = { key, before, after: undefined };
  if (edit.action === "delete") {
    await checkChanges(connected, () => [{ key, value: undefined, isKubernetes: isObject }], writing.checks);
    const lines = [`- ${markSpaces(name)} (${humanBytes(before.value.length)})`];
    return { title: `Deleted ${name}`, steps: [removal], lines, warning: isObject ? KUBERNETES_WARNING : undefined };
  }
  const target = await read(edit.to);
  if (target.before) throw new Error(`${keyText(target.key)} exists already`);
  const leaseNote = before.lease ? ` (keeps the lease ${hex16(before.lease)})` : "";
  return {
    title: `Renamed ${name} to ${keyText(target.key)}`,
    steps: [removal, { ...target, after: before }],
    lines: [`- ${markSpaces(name)}`, `+ ${markSpaces(keyText(target.key))}${leaseNote}`],
    warning: escapesWarning(keyText(target.key)),
  };
}

/** `revision` is that of the key's last change, or 0 if the key is missing. */
export async function previewKeyEdit(writing: Writing, edit: KeyEdit, signal: AbortSignal) {
  const { steps, lines, warning, question } = await plan(writing, await writing.connect(signal), edit);
  const isEmpty = steps.every(({ before, after }) => isSame(before, after));
  return { lines, warning, question, isEmpty, revision: steps[0].before?.modRevision ?? 0 };
}

/** Returns undefined, and writes nothing, if the preview no longer holds. */
export async function makeKeyEdit(
  writing: Writing,
  edit: KeyEdit,
  agreed: { readonly revision: number; readonly detaches: boolean },
): Promise<Undoable | undefined> {
  const connected = await writing.connect();
  const { client, timeoutMs } = connected;
  const { title, question, steps: planned } = await plan(writing, connected, edit);
  if ((planned[0].before?.modRevision ?? 0) !== agreed.revision || (question && !agreed.detaches)) return undefined;
  let steps: readonly Step[] = planned;
  if (edit.action === "create" && edit.ttlSeconds) {
    const { id } = await client.call(Lease.methods.leaseGrant, { ttl: edit.ttlSeconds }, { timeoutMs });
    steps = [{ ...planned[0], after: { value: toBytes(edit.text), lease: id } }];
  }
  if (!(await commit(connected, steps))) return undefined;
  return { title, undo: (detaches) => undo(connected, steps, detaches) };
}

// What `history` prints below a change: the fields or lines that differ from the key's previous value.
import os from "node:os";
import { type Change, chooseMoment, RepositoryError } from "@etcd-ts/backup";
import { diff, diffText, ERROR, ExitError, fromBytes, noColors } from "@etcd-ts/cli";
import { readKubernetes } from "@etcd-ts/kubernetes";
import { OfflineError, readKeyValue } from "@etcd-ts/server/storage";
import type { CommandContext } from "../context.ts";
import { readChanges } from "../database.ts";
import { runJob } from "../run-job.ts";
import type { Opened } from "./open.ts";
import { replay } from "./replay.ts";

export interface FieldOptions {
  readonly chain: number;
  readonly selection: { readonly key: Buffer; readonly isPrefix: boolean };
  /** Decrypts a value. */
  readonly open: (key: Uint8Array, value: Uint8Array) => Uint8Array;
}

/** Larger than any object of Kubernetes. */
const VALUE_BYTES_MAX = 2 * 2 ** 20;
const EMPTY = new Uint8Array(0);

/** A value of one line is shown whole, or not at all. */
const hasFields = (value: Uint8Array): boolean =>
  value.length <= VALUE_BYTES_MAX &&
  (/^\s*[{[]/.test(fromBytes(value.subarray(0, 64))) ||
    value.includes(10) ||
    typeof readKubernetes(value) === "object");

/** Returns a function that must be called with each change of the selected keys in one span, oldest first. */
export function changedFields(
  context: CommandContext,
  { repository, catalog }: Opened,
  { chain, selection, open }: FieldOptions,
): (revision: number, event: Change["events"][number]) => Promise<string> {
  const values = new Map<string, Uint8Array>();
  const remember = (key: Uint8Array, value: Uint8Array): void => {
    if (hasFields(value)) values.set(fromBytes(key), Uint8Array.from(value));
    else values.delete(fromBytes(key));
  };
  let hasEarlierState = false;
  /** The value before a key's first change is in a base, which takes long to read. */
  const readState = async (revision: number): Promise<void> => {
    hasEarlierState = true;
    try {
      const moment = chooseMoment(repository, catalog, { revision, chain });
      const [base] = moment.bases;
      if (!base) return;
      using file = (await runJob(context, (job) => replay({ ...moment, repository, base, folder: os.tmpdir(), job })))
        .file;
      await readChanges(
        context,
        file.path,
        ({ key, value }) => {
          if (!selection.key.equals(selection.isPrefix ? key.subarray(0, selection.key.length) : key)) return;
          remember(key, open(key, value));
        },
        // The flags that name the repository do not apply to this file.
        "to",
      );
    } catch (error) {
      // The changes are listed even if the state before them is lost, or has no room.
      if (error instanceof OfflineError || (error instanceof ExitError && error.exitCode === ERROR)) {
        context.io.err.write(`Warning: the first change of each key is shown without its fields: ${error.message}\n`);
      } else if (!(error instanceof RepositoryError)) throw error;
    }
  };
  return async (revision, { isDeletion, stored }) => {
    const { key, value: raw, version } = readKeyValue(stored);
    const name = fromBytes(key);
    const value = isDeletion ? EMPTY : open(key, raw);
    const isCompared = hasFields(value);
    if (isCompared && version > 1 && !values.has(name) && !hasEarlierState) await readState(revision - 1);
    const before = version === 1 ? EMPTY : values.get(name);
    remember(key, value);
    return isCompared && before ? diffText(diff(before, value, readKubernetes) ?? [], noColors) : "";
  };
}

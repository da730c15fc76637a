// Reverts a key or a prefix. The command and the web page both call this.
import { keyText, toBytes } from "@etcd-ts/cli";
import type { ReadSource } from "@etcd-ts/kubernetes";
import {
  comparedKeys,
  eachKey,
  type KeySpan,
  leasedKeys,
  onlyKey,
  partsOf,
  readKey,
  type Source,
} from "@etcd-ts/sources";
import {
  type ChangeOptions,
  GROUP_KEYS,
  makeChanges,
  Transactions,
  type WantedKey,
  type WantedState,
} from "../../changes/index.ts";
import type { CommandContext, Connected } from "../../context.ts";
import { memberKeys } from "../../sources/cluster-keys.ts";
import { KeyFile } from "../import/key-file.ts";
import { type KubernetesOptions, withChecks } from "./kubernetes.ts";

/**
 * Opens a snapshot or a repository. It is disposed of as soon as its keys have been read.
 * @param scope the keys to read, if they are not those of the command
 */
export type OpenSource = (scope?: KeySpan) => Promise<Source & AsyncDisposable>;

/** Returns a function that opens the source for a single key at a revision, 0 for the selected one. Few runs need it. */
export const keyReaderOf = (openSource: OpenSource | undefined, revision: number): ReadSource | undefined =>
  openSource &&
  (async (key) => {
    await using source = await openSource(onlyKey(toBytes(key)));
    for await (const part of partsOf(source)) {
      const { first, last } = await part.revisions();
      if (revision === 0 || (first <= revision && revision <= last))
        return (await readKey(part, toBytes(key), revision))?.value;
    }
    return undefined;
  });

export interface RevertOptions {
  readonly span: KeySpan;
  /** Undefined for the cluster's own history. */
  readonly openSource: OpenSource | undefined;
  /** 0 for the one at which the source was opened. */
  readonly revision: number;
  /** Undefined to write Kubernetes objects without their checks. */
  readonly kubernetes: KubernetesOptions | undefined;
  readonly changes: ChangeOptions;
}

/** @throws ExitError */
export async function revertKeys(context: CommandContext, connected: Connected, options: RevertOptions): Promise<void> {
  const { span, openSource, revision, kubernetes, changes } = options;
  using keys = openSource && (await readKeys(openSource, span, revision));
  if (keys?.count === 0) context.io.err.write("Warning: the source has no such keys.\n");
  const wanted = keys ? exactState(connected, span, keys) : earlierState(connected, span, revision);
  const checked =
    kubernetes && withChecks(connected, wanted, { ...kubernetes, readSource: keyReaderOf(openSource, revision) });
  await makeChanges(context, connected, checked ?? wanted, changes);
}

async function readKeys(openSource: OpenSource, span: KeySpan, revision: number): Promise<KeyFile> {
  await using source = await openSource();
  const keys = new KeyFile();
  try {
    await keys.copy(leasedKeys(source, span, revision));
    return keys;
  } catch (error) {
    keys[Symbol.dispose]();
    throw error;
  }
}

async function* inGroups<T>(items: AsyncIterable<T>): AsyncGenerator<T[]> {
  const group: T[] = [];
  for await (const item of items) if (group.push(item) === GROUP_KEYS) yield group.splice(0);
  if (group.length > 0) yield group;
}

/** Reads keys at a revision of the cluster. */
async function* statesAt(
  connected: Connected,
  keys: AsyncIterable<Uint8Array>,
  revision: number,
): AsyncGenerator<readonly WantedKey[]> {
  const transactions = new Transactions(connected);
  for await (const group of inGroups(keys)) {
    const states = await transactions.read(group, revision);
    yield group.map((key, at) => ({ key, state: states[at] }));
  }
}

/** Returns a range as the cluster's history has it at a revision. Only the keys that have changed are read whole. */
function earlierState(connected: Connected, span: KeySpan, earlier: number): WantedState {
  async function* changedKeys(later: number): AsyncGenerator<Uint8Array> {
    for await (const each of comparedKeys(memberKeys(connected), span, { earlier, later })) {
      if (each.earlier?.modRevision !== each.later?.modRevision) yield each.key;
    }
  }
  return {
    id: `revert ${earlier} "${keyText(span.key)}" "${keyText(span.rangeEnd)}"`,
    readableKey: span.key,
    groups: (current) => statesAt(connected, changedKeys(current), earlier),
  };
}

/** Returns the state in which the range has these keys and no others. */
function exactState(connected: Connected, span: KeySpan, keys: KeyFile): WantedState {
  async function* surplus(revision: number): AsyncGenerator<WantedKey> {
    const wanted = (function* () {
      for (const group of keys.groups()) yield* group;
    })();
    let next = wanted.next();
    for await (const { key } of eachKey(memberKeys(connected), span, { revision, keysOnly: true })) {
      while (!next.done && Buffer.compare(next.value.key, key) < 0) next = wanted.next();
      if (next.done || Buffer.compare(next.value.key, key) > 0) yield { key, state: undefined };
    }
  }
  return {
    id: `revert "${keyText(span.key)}" "${keyText(span.rangeEnd)}" ${keys.id}`,
    readableKey: span.key,
    async *groups(revision) {
      yield* keys.groups();
      yield* inGroups(surplus(revision));
    },
  };
}

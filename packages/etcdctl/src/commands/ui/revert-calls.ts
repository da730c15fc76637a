// The calls of "Bring back", which does what the command line that it shows would do.
import { fromBytes, keyCountText, shellCommand, toBytes } from "@etcd-ts/cli";
import { DEFAULT_PREFIX, readKubernetes } from "@etcd-ts/kubernetes";
import { keyHistory, onlyKey, prefixSpan, type Selection, type Source } from "@etcd-ts/sources";
import {
  type ChangeOptions,
  type Connection,
  type Deletion,
  deletedKeys,
  earlierKeys,
  type Listener,
  missingObjects,
  type Run,
  type WantedState,
} from "@etcd-ts/undo";
import { listWord, shortfallOf, verdictText } from "../../changes/verdict.ts";
import type { CommandContext } from "../../context.ts";
import { programWords } from "../../contexts/apply.ts";
import { errorText } from "../../errors.ts";
import { sourceWords } from "../../sources/flags.ts";
import { heldKeys, historyCommand, revertCommand } from "../revert/deletion-command.ts";
import type { DeletionFinder, ListRequest } from "./deletion-calls.ts";
import { hasPrefix, keyOf } from "./names.ts";
import { undoableRevert } from "./revert-undo.ts";
import { planView, verdictView } from "./run-view.ts";
import type { Shown } from "./source.ts";
import type { UndoLog } from "./undo-log.ts";
import type { Writing } from "./writing.ts";

const NAMESPACE_KEY = new RegExp(`^${DEFAULT_PREFIX}/namespaces/([a-z\\d-]+)$`);
const NOTES_MAX = 100;

interface KeyRevert {
  readonly key: string;
  readonly isFolder: boolean;
  readonly revision: number;
  readonly keepsExisting: boolean;
}

interface DeletionRevert {
  /** The ID of the entry. */
  readonly deletion: string | number;
  readonly part?: number;
  /** The search that has listed it. */
  readonly search?: ListRequest | undefined;
  /** The keys that the user has chosen; undefined for all. */
  readonly only?: readonly string[] | undefined;
  /** The keys that the user has deselected. */
  readonly except?: readonly string[] | undefined;
  readonly previewRevision?: number;
}

/** `detaches` writes keys without the leases that have ended. */
export type Revert = (KeyRevert | DeletionRevert) & {
  readonly detaches?: boolean;
};

interface Options {
  readonly writing: Writing;
  readonly shown: Shown;
  readonly finder: DeletionFinder;
  readonly undoLog: UndoLog;
  /** Undefined if the page shows the cluster. */
  readonly selection: Selection | undefined;
}

interface Job {
  /** @param more further flags */
  command(...more: string[]): string;
  /** No command line can name a key with the byte 0. */
  readonly isNameable: boolean;
  readonly keepsExisting?: boolean;
  prepare(connection: Connection, listener: Listener): Promise<WantedState & Disposable>;
}

/** To --only and --exclude, a name that ends with a slash means a folder, although a key may have that name too. */
function below(given: readonly string[], names: readonly string[]): string[] {
  const folders = given.filter((name) => name.endsWith("/"));
  return names.filter((name) => folders.some((folder) => name.startsWith(folder)));
}

/**
 * Returns the keys that the user has chosen, and the values of --only and --exclude that select exactly those.
 * @param lastSeen the entry may have gained keys after this revision, which the user has not chosen
 */
function choiceOf(request: DeletionRevert, entry: Deletion, lastSeen = Number.POSITIVE_INFINITY) {
  const nameOf = (text: string): string => fromBytes(keyOf(text));
  const ticked = request.only && new Set(request.only.map(nameOf));
  const unticked = new Set(request.except?.map(nameOf));
  for (const { key, revision } of entry.keys) if (revision > lastSeen) unticked.add(fromBytes(key));
  const isChosen = (name: string): boolean => (ticked?.has(name) ?? true) && !unticked.has(name);

  const names = entry.keys.map(({ key }) => fromBytes(key));
  const keys = entry.keys.filter(({ key }) => isChosen(fromBytes(key)));
  const summary = keys.length < names.length ? keyCountText(keys.length) : entry.summary;
  const chosen = { ...entry, keys, summary };
  if (!ticked && !below([...unticked], names).some(isChosen)) return { chosen, only: undefined, except: [...unticked] };

  const only = ticked ? [...ticked].filter(isChosen) : names.filter(isChosen);
  return { chosen, only, except: below(only, names).filter((name) => !isChosen(name)) };
}

export function revertCalls(context: CommandContext, { writing, shown, finder, undoLog, selection }: Options) {
  const { root, encryption, stop } = writing.options;
  // The page goes on using its source.
  const opener = (source: Source) => async () => ({ ...source, async [Symbol.asyncDispose]() {} });
  const search = { prefix: fromBytes(root), sinceMs: undefined };
  const optionsOf = (source: Source, { report }: Listener) => ({
    ...{ prefix: undefined, excluded: [], encryption, report, program: programWords(context) },
    openSource: selection && opener(source),
    openHistory: opener(source),
    commandOf: (entries: readonly Deletion[]) => revertCommand(context, entries, search),
  });

  /** Kubernetes marks an object before it deletes it, and would delete it again if it came back with that mark. */
  async function beforeMark(key: Uint8Array, revision: number, signal: AbortSignal): Promise<number> {
    let unmarked = revision;
    for await (const { stored } of keyHistory(shown.source, key, {
      to: revision,
      isWhole: false,
      searchesChanges: false,
      signal,
    })) {
      const object = stored && readKubernetes(encryption.opened(key, stored.value));
      if (!stored || typeof object !== "object" || !Object(object["metadata"]).deletionTimestamp) break;
      unmarked = stored.modRevision - 1;
    }
    return unmarked;
  }

  async function keyJob(request: KeyRevert, signal: AbortSignal): Promise<Job> {
    const { isFolder, keepsExisting } = request;
    const key = keyOf(request.key);
    writing.requireInside(key);
    const [existing] = isFolder
      ? []
      : (await shown.keys(signal).read({ ...onlyKey(key), revision: request.revision, limit: 1, keysOnly: true })).kvs;
    const revision = existing ? await beforeMark(key, request.revision, signal) : request.revision;
    // A namespace comes back with its objects, which are in many folders.
    const namespace = keepsExisting && !isFolder ? NAMESPACE_KEY.exec(request.key)?.[1] : undefined;
    if (namespace && !hasPrefix(toBytes(`${DEFAULT_PREFIX}/`), root))
      throw new Error(`a namespace has objects outside this prefix: start etcdctl ui with ${DEFAULT_PREFIX}/`);
    const { chain } = shown.source.about;
    return {
      isNameable: !key.includes(0),
      keepsExisting,
      command(...more) {
        if (key.includes(0)) throw new Error("no command line can name a key with the byte 0");
        const what = namespace
          ? [`--namespace=${namespace}`]
          : [
              ...(keepsExisting ? ["--keep-existing"] : []),
              ...(selection && !keepsExisting ? ["--delete"] : []),
              ...(isFolder ? ["--prefix"] : []),
              ...(request.key.startsWith("-") ? ["--"] : []),
              fromBytes(key),
            ];
        const source = [
          ...sourceWords(context),
          `--rev=${revision}`,
          ...(chain === undefined ? [] : [`--chain=${chain}`]),
        ];
        return shellCommand([...programWords(context), "revert", ...source, ...more, ...what]);
      },
      prepare(connection, listener) {
        const options = { ...optionsOf(shown.source, listener), revision };
        return namespace
          ? missingObjects(connection, { ...options, namespace, object: undefined })
          : earlierKeys(connection, { ...options, span: (isFolder ? prefixSpan : onlyKey)(key) });
      },
    };
  }

  async function deletionJob(request: DeletionRevert, signal: AbortSignal): Promise<Job> {
    const id = { id: String(request.deletion), part: request.part };
    const { entry, found } = await finder.entry(id, request.search ?? {}, signal);
    // The revisions of a snapshot or backup may not be those of the cluster.
    const { chosen, only, except } = choiceOf(request, entry, selection ? undefined : request.previewRevision);
    const entries = found.entries.filter(({ part }) => part === entry.part);
    const isNameable = ![...(only ?? []), ...except].some((name) => name.includes("\0"));
    return {
      isNameable,
      command(...more) {
        if (!isNameable) throw new Error("no command line can name a key with the byte 0");
        return revertCommand(context, [chosen], search, [
          ...(only ? [`--only=${listWord(only)}`] : []),
          ...(except.length > 0 ? [`--exclude=${listWord(except)}`] : []),
          ...more,
        ]);
      },
      prepare: (connection, listener) =>
        deletedKeys(connection, {
          ...optionsOf(entry.part, listener),
          ...{
            ids: [entry.id],
            historyCommand: historyCommand(context, search.prefix),
            isRoutine: entry.isRoutine,
            span: prefixSpan(root),
            replaced: heldKeys(chosen),
          },
          found: { ...found, entries: entries.map((each) => (each === entry ? chosen : each)) },
        }),
    };
  }

  const jobOf = (request: Revert, signal: AbortSignal): Promise<Job> =>
    "deletion" in request ? deletionJob(request, signal) : keyJob(request, signal);

  /** Calls `use` with the plan. A refusal is a result too, because the notes before it may say what to do. */
  async function withPlan<T>(
    job: Job,
    {
      connection,
      detaches,
      ...given
    }: Partial<ChangeOptions> & { readonly connection: Connection; readonly detaches: boolean | undefined },
    use: (run: Run, wanted: WantedState) => Promise<T>,
  ): Promise<Partial<T> & { readonly notes: readonly string[]; readonly problem?: string | undefined }> {
    const notes: string[] = [];
    const listener = { report: (line: string): void => void (notes.length < NOTES_MAX && notes.push(line)) };
    const options = { keepsExisting: job.keepsExisting ?? false, endedLeases: detaches ? "detach" : "skip", ...given };
    try {
      using wanted = await job.prepare(connection, listener);
      using run = await writing.plan(connection, wanted, { ...options, ...listener });
      return { ...(await use(run, wanted)), notes };
    } catch (error) {
      return { ...({} as Partial<T>), notes, problem: `${errorText(error)}; nothing was changed` };
    }
  }

  const leaseWords = ({ detaches }: Revert): string[] => (detaches ? ["--ended-leases=detach"] : []);

  return {
    /** With --from, this needs no cluster. */
    async command(request: Revert, signal: AbortSignal): Promise<string> {
      if (selection?.location === "-") throw new Error("no command line can read this standard input again");
      return (await jobOf(request, signal)).command(...leaseWords(request));
    },

    async preview(request: Revert, signal: AbortSignal) {
      const job = await jobOf(request, signal);
      const options = { connection: await writing.connectForRun(signal), detaches: request.detaches, isDryRun: true };
      return await withPlan(job, options, async (run, wanted) => {
        const [verdict, { revision, hasEndedLeases }] = [await run.verdict(), run];
        const warning = verdict && shortfallOf(verdict);
        return {
          revision,
          hasEndedLeases,
          plan: planView(run.plan, wanted),
          verdict: verdictView(verdict, true),
          warning,
        };
      });
    },

    /** Goes on if the browser leaves, so the terminal gets the result too. Skips the keys that have changed since the preview. */
    async revert(request: Revert & { readonly previewRevision: number }) {
      writing.requireWrite();
      const { previewRevision: unchangedSince, detaches } = request;
      const [job, connection] = [await jobOf(request, stop), await writing.connectForRun()];
      if (job.isNameable)
        writing.log(`${job.command(...leaseWords(request), "--yes", `--unchanged-since=${unchangedSince}`)}\n`);
      const result = await withPlan(job, { connection, detaches, unchangedSince, asks: true }, async (run) => {
        const outcome = await writing.carryOut(connection, run);
        const { put, deleted, undo, verdict } = outcome;
        const problem = verdict ? shortfallOf(verdict) : outcome.problem;
        if (undo) undoLog.add(undoableRevert(writing, run.plan, outcome));
        const done = `${keyCountText(put)} put, ${keyCountText(deleted)} deleted`;
        writing.log(`${done}\n${undo?.text ?? ""}${verdict ? verdictText(verdict, false) : ""}`);
        return { done, undo: undo?.text, verdict: verdictView(verdict, false), problem };
      });
      if (result.problem) writing.log(`Error: ${result.problem}\n`);
      return result;
    },
  };
}

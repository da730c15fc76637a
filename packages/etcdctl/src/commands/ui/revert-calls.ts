// The calls of "Bring back", which does what the command line that it shows would do.
import { fromBytes, shellCommand, toBytes } from "@etcd-ts/cli";
import { DEFAULT_PREFIX, readKubernetes } from "@etcd-ts/kubernetes";
import { keyHistory, onlyKey, prefixSpan, type Selection, type Source } from "@etcd-ts/sources";
import { currentHeader } from "../../bulk/current-header.ts";
import type { ChangeOptions } from "../../changes/index.ts";
import type { CommandContext, Connected, CtlClient } from "../../context.ts";
import { programWords } from "../../contexts/apply.ts";
import { sourceWords } from "../../sources/flags.ts";
import { revertDeletion } from "../revert/deletion.ts";
import { revertCommand, terminatingClaims } from "../revert/deletion-command.ts";
import { revertKeys } from "../revert/keys.ts";
import { rescue } from "../revert/rescue.ts";
import type { DeletionFinder, EntryId } from "./deletion-calls.ts";
import { hasPrefix, keyOf } from "./names.ts";
import type { Shown } from "./source.ts";
import { CHANGE_DEFAULTS, type Outcome, type Writing } from "./writing.ts";

const NAMESPACE_KEY = new RegExp(`^${DEFAULT_PREFIX}/namespaces/([a-z\\d-]+)$`);

interface KeyRevert {
  readonly key: string;
  readonly isFolder: boolean;
  readonly revision: number;
  readonly keepsExisting: boolean;
}

/** `deletion` and `part` are an {@link EntryId}. `detaches` writes keys without the leases that have ended. */
export type Revert = (KeyRevert | { readonly deletion: number; readonly part?: number }) & {
  readonly detaches?: boolean;
};

interface Options {
  readonly writing: Writing;
  readonly shown: Shown;
  readonly finder: DeletionFinder;
  /** Undefined if the page shows the cluster. */
  readonly selection: Selection | undefined;
}

interface Job {
  /** @param more further flags */
  command(...more: string[]): string;
  /** The user may read it. */
  readonly key: Uint8Array;
  run(context: CommandContext, connected: Connected<CtlClient>, changes: ChangeOptions): Promise<void>;
}

export function revertCalls(context: CommandContext, { writing, shown, finder, selection }: Options) {
  const { root, encryption, stop } = writing.options;
  // The page goes on using its source.
  const opener = (source: Source) => selection && (async () => ({ ...source, async [Symbol.asyncDispose]() {} }));
  const kubernetesOf = ({ io }: CommandContext) => ({
    prefix: undefined,
    excluded: [],
    encryption,
    report: (line: string) => io.err.write(`${line}\n`),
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
      key,
      command(...more) {
        if (key.includes(0)) throw new Error("no command line can name a key with the byte 0");
        const what = namespace
          ? [`--namespace=${namespace}`]
          : [
              ...(keepsExisting ? ["--keep-existing"] : []),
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
      run(context, connected, given) {
        const common = { openSource: opener(shown.source), revision, changes: { ...given, keepsExisting } };
        const kubernetes = kubernetesOf(context);
        return namespace
          ? rescue(context, connected, { ...common, ...kubernetes, namespace, object: undefined })
          : revertKeys(context, connected, { ...common, span: (isFolder ? prefixSpan : onlyKey)(key), kubernetes });
      },
    };
  }

  async function deletionJob(id: EntryId, signal: AbortSignal): Promise<Job> {
    const entry = await finder.entry(id, {}, signal);
    const { revision } = entry;
    const openSource = opener(entry.part);
    if (entry.isCompacted)
      throw new Error("the state before this deletion has been compacted; open a backup with --from");
    const options = { revision, entry, span: prefixSpan(root), openSource, replaced: terminatingClaims(entry) };
    return {
      key: entry.keys[0]?.key ?? root,
      command: (...more) => revertCommand(context, entry, { prefix: fromBytes(root), sinceMs: undefined }, more),
      run: (context, connected, changes) =>
        revertDeletion(context, connected, { ...kubernetesOf(context), ...options, changes }),
    };
  }

  const jobOf = (request: Revert, signal: AbortSignal): Promise<Job> =>
    "deletion" in request
      ? deletionJob({ revision: request.deletion, part: request.part }, signal)
      : keyJob(request, signal);

  function run(
    job: Job,
    { detaches }: Revert,
    given: Partial<ChangeOptions>,
    shared: Connected<CtlClient>,
  ): Promise<Outcome> {
    const changes = { ...CHANGE_DEFAULTS, endedLeases: detaches ? "detach" : "skip", ...given };
    return writing.capture(shared, (context, connected) => job.run(context, connected, changes));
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
      const connected = await writing.connect(signal);
      const { revision } = await currentHeader(context, connected, job.key.length > 0 ? job.key : Uint8Array.of(0));
      return { ...(await run(job, request, { isDryRun: true }, connected)), revision };
    },

    /** Goes on if the browser leaves, so the terminal gets the result too. Skips the keys that have changed since the preview. */
    async revert(request: Revert & { readonly previewRevision: number }) {
      writing.requireWrite();
      const { previewRevision } = request;
      const job = await jobOf(request, stop);
      const result = await run(job, request, { unchangedSince: previewRevision }, await writing.connect());
      const more = [...leaseWords(request), "--yes", `--unchanged-since=${previewRevision}`];
      const isNameable = "deletion" in request || !job.key.includes(0);
      writing.log(`${isNameable ? `${job.command(...more)}\n` : ""}${result.out}${result.err}`);
      return result;
    },
  };
}

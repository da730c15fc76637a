// A source in another process. etcdctl links no storage code, so etcdutl reads files and repositories for it. The two
// exchange messages over a socket: no value is written to a named file.
import { defectIn, ERROR, ExitError } from "@etcd-ts/cli";
import type { KeyRequest } from "@etcd-ts/client/internal";
import { packKeys, unpackKeys } from "./packed-keys.ts";
import type { Needs, Selection } from "./selection.ts";
import { type About, type Change, type ChangeRequest, CompactedError, type Source } from "./source.ts";

/** The only argument of an etcdutl that serves a source. It is no command: both programs must be of one build. */
export const SERVE_ARGUMENT = "__source";

export interface Channel {
  send(message: object): void;
  onMessage(listener: (message: unknown) => void): void;
  /** Resolves, with the reason, when the other side has gone. */
  readonly closed: Promise<string>;
}

/** The calls. A part of a repository, and an iteration of changes, are named by numbers. */
function callsOf(open: (selection: Selection, needs: Needs) => Promise<Source>) {
  const parts: Source[] = [];
  const iterations = new Map<number, AsyncIterator<readonly Change[]>>();
  const added = (source: Source) => ({ part: parts.push(source) - 1, about: source.about });
  return {
    open: async (selection: Selection, needs: Needs) => added(await open(selection, needs)),
    async earlier(part: number) {
      const source = await parts[part]!.earlier?.();
      return source && added(source);
    },
    announce: async (part: number, revision: number) => parts[part]!.announce?.(revision),
    keyCountMax: async (part: number) => parts[part]!.keyCountMax?.(),
    revisions: (part: number) => parts[part]!.revisions(),
    async read(part: number, request: KeyRequest) {
      const response = await parts[part]!.read(request);
      return { ...response, kvs: packKeys(response.kvs) };
    },
    grantedTtls: (part: number, leases: readonly bigint[], revision: number) =>
      parts[part]!.grantedTtls(leases, revision),
    async beginChanges(part: number, iteration: number, request: ChangeRequest) {
      iterations.set(iteration, parts[part]!.changes(request)[Symbol.asyncIterator]());
    },
    nextChanges: async (iteration: number): Promise<readonly Change[] | undefined> =>
      (await iterations.get(iteration)!.next()).value as readonly Change[] | undefined,
    async endChanges(iteration: number) {
      await iterations.get(iteration)?.return?.();
      iterations.delete(iteration);
    },
  };
}

type Calls = ReturnType<typeof callsOf>;
type Result<Name extends keyof Calls> = Calls[Name] extends (...args: never[]) => Promise<infer T> ? T : never;

interface Request {
  readonly id: number;
  readonly name: keyof Calls;
  readonly args: readonly unknown[];
}

interface Reply {
  readonly id: number;
  readonly result?: unknown;
  readonly failure?: {
    readonly message: string;
    readonly exitCode: number;
    readonly isCompacted: boolean;
    readonly defect?: Error | undefined;
  };
}

/** Answers calls until the other side has gone. */
export async function serveSource(
  channel: Channel,
  open: (selection: Selection, needs: Needs) => Promise<Source>,
  errorText: (error: unknown) => string,
): Promise<void> {
  const calls = callsOf(open) as Record<keyof Calls, (...args: never[]) => Promise<unknown>>;
  const answer = async ({ id, name, args }: Request): Promise<Reply> => {
    try {
      return { id, result: await calls[name](...(args as never[])) };
    } catch (error) {
      const [message, exitCode] =
        error instanceof ExitError ? [error.message, error.exitCode] : [errorText(error), ERROR];
      return {
        id,
        failure: { message, exitCode, isCompacted: error instanceof CompactedError, defect: defectIn(error) },
      };
    }
  };
  channel.onMessage((request) => void answer(request as Request).then((reply) => channel.send(reply)));
  await channel.closed;
}

/** Opens a source on the other side of a channel. @throws ExitError */
export async function remoteSource(channel: Channel, selection: Selection, needs: Needs): Promise<Source> {
  const waiting = new Map<number, (reply: Reply) => void>();
  let lastId = 0;
  let ending: Reply["failure"];
  channel.onMessage((reply) => waiting.get((reply as Reply).id)?.(reply as Reply));
  void channel.closed.then((message) => {
    ending = { message, exitCode: ERROR, isCompacted: false };
    for (const [id, settle] of waiting) settle({ id, failure: ending });
  });
  async function call<Name extends keyof Calls>(name: Name, ...args: Parameters<Calls[Name]>): Promise<Result<Name>> {
    const id = ++lastId;
    const { result, failure } = await new Promise<Reply>((resolve) => {
      if (ending) return resolve({ id, failure: ending });
      waiting.set(id, resolve);
      channel.send({ id, name, args } satisfies Request);
    });
    waiting.delete(id);
    if (!failure) return result as Result<Name>;
    if (failure.isCompacted) throw new CompactedError(failure.message);
    throw new ExitError(failure.exitCode, failure.message, { cause: failure.defect });
  }
  const sourceOf = ({ part, about }: { readonly part: number; readonly about: About }): Source => ({
    about,
    revisions: () => call("revisions", part),
    async read({ key, rangeEnd, revision, limit, keysOnly }) {
      const response = await call("read", part, { key, rangeEnd, revision, limit, keysOnly });
      return { ...response, kvs: unpackKeys(response.kvs) };
    },
    // The other side ends each response early.
    grantedTtls: (leases, revision) => call("grantedTtls", part, leases, revision),
    async *changes({ signal, withPrevious, ...request }) {
      const iteration = ++lastId;
      const sent = typeof withPrevious === "function" || withPrevious;
      await call("beginChanges", part, iteration, { ...request, withPrevious: sent });
      try {
        for (let batch = await call("nextChanges", iteration); batch; batch = await call("nextChanges", iteration)) {
          signal?.throwIfAborted();
          yield batch;
        }
      } finally {
        // The other side may have gone, which the call before has reported.
        await call("endChanges", iteration).catch(() => {});
      }
    },
    earlier: () => call("earlier", part).then((found) => found && sourceOf(found)),
    keyCountMax: () => call("keyCountMax", part),
    announce: (revision) => call("announce", part, revision),
  });
  return sourceOf(await call("open", selection, needs));
}

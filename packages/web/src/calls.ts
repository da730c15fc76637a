// Calls the server, and keeps the answers on the screen up to date.
import { useEffect, useMemo, useState } from "preact/hooks";
import { type Calls, isWorthNoting } from "@etcd-ts/etcdctl/page-api";

export type Request<Name extends keyof Calls> =
  Parameters<Calls[Name]> extends [infer First, ...unknown[]] ? First : Record<string, never>;
export type Answer<Name extends keyof Calls> = Awaited<ReturnType<Calls[Name]>>;

const POLL_MS = 1_000;
const RETRY_MS = 3_000;
/** An answer is asked for again only after this multiple of the time that it took, to spare a busy cluster. */
const PAUSE_FACTOR = 9;
const PAUSE_MS_MAX = 60_000;
/** An answer is marked if a change has not reached it within this time. */
const OUTDATED_MS = 3_000;
const SLOW_MS = 3_000;
const SLOW = "The cluster is slow to answer.";

const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/** @throws an error whose message is one sentence */
export async function call<Name extends keyof Calls>(
  name: Name,
  request: Request<Name>,
  signal: AbortSignal | null = null,
): Promise<Answer<Name>> {
  const response = await fetch(`api/${name}`, { method: "POST", body: JSON.stringify(request), signal }).catch(() => {
    throw new Error("The page cannot reach etcdctl ui: it has stopped, or the tunnel to it is closed.");
  });
  if (response.ok) return response.json();
  const text = (await response.text()).trim();
  throw new Error(
    `${text.replace(/^[a-z]+ (?<!etcd\w* )/, (word) => word[0]!.toUpperCase() + word.slice(1))}${text.endsWith(".") ? "" : "."}`,
  );
}

/** Dispatches the changed keys as `detail`; null if any may have changed. */
const changes = new EventTarget();
type Changes = CustomEvent<readonly string[] | null>;

/** Renews at once what the page shows, except for scans. Call it after a change. */
export const renewAll = (): void => void changes.dispatchEvent(new Event("written"));

export interface Followed extends Loaded<Answer<"poll">> {
  /** When the last answer arrived. */
  readonly atMs?: number;
}

/** Asks for the revision and the changes until the signal is aborted. */
export async function follow(
  withCluster: boolean,
  onState: (state: Followed) => void,
  signal: AbortSignal,
): Promise<void> {
  let state: Followed = {};
  for (; !signal.aborted; await pause(POLL_MS)) {
    if (document.hidden && state.answer) continue;
    const slow = setTimeout(() => state.answer && !state.problem && onState({ ...state, problem: SLOW }), SLOW_MS);
    try {
      const answer: Answer<"poll"> = await call("poll", { cursor: state.answer?.cursor ?? 0, withCluster }, signal);
      if (state.answer || state.problem) {
        changes.dispatchEvent(new CustomEvent("change", { detail: (!state.problem && answer.changed) || null }));
      }
      if (state.problem) changes.dispatchEvent(new Event("recovered"));
      state = { answer, atMs: Date.now() };
    } catch (error) {
      state = { ...state, problem: (error as Error).message };
    }
    clearTimeout(slow);
    if (!signal.aborted) onState(state);
  }
}

export interface Loaded<T> {
  /** Stays while a newer one is loaded. */
  readonly answer?: T | undefined;
  readonly problem?: string | undefined;
}

interface Renewal<T> {
  /** A change of a key with this prefix outdates the answer, and is followed by a new call. */
  readonly under?: string | undefined;
  readonly everyMs?: number;
  /** The least time between two calls. */
  readonly pauseMs?: number;
  /** Returns whether only the user may repeat the call. */
  readonly unless?: (answer: T) => boolean;
  /** The call is expensive: it is not repeated after a failure, and the user can cancel it. */
  readonly isScan?: boolean;
  /** A scan that has failed is repeated after all, at the next change, or when the cluster answers again. */
  readonly outlastsFailure?: boolean;
}

interface CallState<T> extends Loaded<T> {
  /** When the answer was asked for. */
  readonly atMs?: number;
  /** Keys have changed since, and no new answer is about to come. */
  readonly isOutdated?: boolean;
}

export interface Called<T> extends CallState<T> {
  /** The answer is still that of an earlier request. */
  readonly isStale: boolean;
  readonly reload: () => void;
  readonly cancel: (() => void) | undefined;
}

export function useCall<Name extends keyof Calls>(
  name: Name,
  request: Request<Name>,
  { under, everyMs, pauseMs = 0, unless, isScan = false, outlastsFailure = false }: Renewal<Answer<Name>> = {},
): Called<Answer<Name>> {
  const [round, setRound] = useState(0);
  const id = JSON.stringify([name, request, round]);
  const [state, setState] = useState<CallState<Answer<Name>> & { id?: string }>({});
  const stop = useMemo(() => new AbortController(), [id]);
  useEffect(() => {
    const { signal } = stop;
    let [onChange, onWrite] = [(): void => {}, (): void => {}];
    let outdating: ReturnType<typeof setTimeout> | undefined;
    changes.addEventListener(
      "change",
      (event) => {
        const keys = (event as Changes).detail;
        if (under === undefined || (keys && !keys.some((key) => key.startsWith(under)))) return;
        onChange();
        if (keys && !isWorthNoting(keys, under)) return;
        outdating ??= setTimeout(
          () => signal.aborted || setState((old) => ({ ...old, isOutdated: true })),
          OUTDATED_MS + pauseMs,
        );
      },
      { signal },
    );
    changes.addEventListener("written", () => under !== undefined && onWrite(), { signal });
    changes.addEventListener("recovered", () => outlastsFailure && onWrite(), { signal });
    void (async () => {
      let lastTookMs = isScan ? Number.POSITIVE_INFINITY : 0;
      while (!signal.aborted) {
        const changed = new Promise<void>((resolve) => {
          onChange = resolve;
        });
        const written = new Promise<void>((resolve) => {
          onWrite = resolve;
        });
        const [atMs, answered] = [Date.now(), outdating];
        outdating = undefined;
        const loaded: CallState<Answer<Name>> = await call(name, request, signal).then(
          (answer) => ({ answer, atMs, isOutdated: false }),
          (error: Error) => ({ problem: error.message }),
        );
        clearTimeout(answered);
        if (signal.aborted) return;
        setState((old) => ({ ...(old.id === id && old), problem: undefined, ...loaded, id }));
        if (loaded.answer === undefined ? isScan && !outlastsFailure : unless?.(loaded.answer)) return;
        // One slow call may only have waited for a member to start.
        const tookMs = Date.now() - atMs;
        const rest = pause(Math.max(pauseMs, Math.min(PAUSE_FACTOR * Math.min(tookMs, lastTookMs), PAUSE_MS_MAX)));
        if (loaded.answer !== undefined) lastTookMs = tookMs;
        const repeatMs = everyMs ?? (loaded.problem && !isScan ? RETRY_MS : 0);
        await (repeatMs ? pause(repeatMs) : Promise.race([written, Promise.all([changed, rest])]));
      }
    })();
    return () => stop.abort();
  }, [id]);
  const cancel = (): void => {
    stop.abort();
    setState({ problem: "Cancelled.", id });
  };
  return { ...state, isStale: state.id !== id, reload: () => setRound(round + 1), cancel: isScan ? cancel : undefined };
}

/** Runs one call at a time for a button, and keeps its failure. */
export function useAction() {
  const [state, setState] = useState<{ isBusy?: boolean; problem?: string }>({});
  const run = (action: () => Promise<unknown>): void => {
    if (state.isBusy) return;
    setState({ isBusy: true });
    action().then(
      () => setState({}),
      (error: Error) => setState({ problem: error.message }),
    );
  };
  return { isBusy: state.isBusy ?? false, problem: state.problem, run, clear: () => setState({}) };
}

// Calls the server, and keeps the answers on the screen up to date.
import { useEffect, useState } from "preact/hooks";
import type { Calls } from "../serve.ts";

export type Request<Name extends keyof Calls> =
  Parameters<Calls[Name]> extends [infer First, ...unknown[]] ? First : Record<string, never>;
export type Answer<Name extends keyof Calls> = Awaited<ReturnType<Calls[Name]>>;

const POLL_MS = 1_000;
const RETRY_MS = 3_000;
/** An answer is asked for again only after this multiple of the time that it took, to spare a busy cluster. */
const PAUSE_FACTOR = 9;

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

/** Asks for the cluster's revision and changes for as long as the page is open. */
export async function follow(onState: (state: Loaded<Answer<"poll">>) => void): Promise<never> {
  let state: Loaded<Answer<"poll">> = {};
  for (; ; await pause(POLL_MS)) {
    if (document.hidden && state.answer) continue;
    try {
      const answer: Answer<"poll"> = await call("poll", { cursor: state.answer?.cursor ?? 0 });
      if (state.answer || state.problem) {
        changes.dispatchEvent(new CustomEvent("change", { detail: (!state.problem && answer.changed) || null }));
      }
      state = { answer };
    } catch (error) {
      state = { ...state, problem: (error as Error).message };
    }
    onState(state);
  }
}

export interface Loaded<T> {
  /** Stays while a newer one is loaded. */
  readonly answer?: T | undefined;
  readonly problem?: string | undefined;
}

interface Renewal<T> {
  /** Calls again when a key with this prefix changes. */
  readonly under?: string;
  readonly everyMs?: number;
  readonly unless?: (answer: T) => boolean;
}

export function useCall<Name extends keyof Calls>(
  name: Name,
  request: Request<Name>,
  { under, everyMs, unless }: Renewal<Answer<Name>> = {},
): Loaded<Answer<Name>> & { readonly isStale: boolean } {
  const id = JSON.stringify([name, request]);
  const [state, setState] = useState<Loaded<Answer<Name>> & { id?: string }>({});
  useEffect(() => {
    const stop = new AbortController();
    const { signal } = stop;
    let onChange = (): void => {};
    changes.addEventListener(
      "change",
      (event) => {
        const keys = (event as Changes).detail;
        if (under !== undefined && (!keys || keys.some((key) => key.startsWith(under)))) onChange();
      },
      { signal },
    );
    void (async () => {
      while (!signal.aborted) {
        const changed = new Promise<void>((resolve) => {
          onChange = resolve;
        });
        const startMs = performance.now();
        const loaded: Loaded<Answer<Name>> = await call(name, request, signal).then(
          (answer) => ({ answer }),
          (error: Error) => ({ problem: error.message }),
        );
        if (signal.aborted) return;
        setState((old) => ({ ...(old.id === id && old), problem: undefined, ...loaded, id }));
        if (loaded.answer !== undefined && unless?.(loaded.answer)) return;
        const repeatMs = everyMs ?? (loaded.problem ? RETRY_MS : 0);
        await (repeatMs
          ? pause(repeatMs)
          : Promise.all([changed, pause(PAUSE_FACTOR * (performance.now() - startMs))]));
      }
    })();
    return () => stop.abort();
  }, [id]);
  return { ...state, isStale: state.id !== id };
}

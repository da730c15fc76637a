// Small parts that several views use.
import { createContext } from "preact";
import { useContext } from "preact/hooks";
import type { Answer, Loaded } from "./calls.ts";

/** What does not change while the page is open, and the latest state of the connection. */
export const Session = createContext({} as Answer<"about"> & { revision: number; problem: string | undefined });

export const count = (value: number): string => value.toLocaleString("en");
export const keysText = (value: number): string => `${count(value)} ${value === 1 ? "key" : "keys"}`;
export const timeText = (ms: number | undefined): string => (ms ? new Date(ms).toLocaleString("sv") : "");

/** A browser does not draw a carriage return. */
export const visible = (text: string): string => text.replaceAll("\r", "␍");

/** Shows why there is no answer, unless the top of the page says so already. */
export function Status({ of }: { of: Loaded<unknown> }) {
  const { problem } = useContext(Session);
  if (of.problem && !problem) return <p role="alert">{of.problem}</p>;
  return of.answer === undefined && !problem ? <p class="faint">Loading…</p> : null;
}

export const Fate = ({ fate }: { fate: string | undefined }) =>
  fate ? <span class={`fate ${fate}`}>{fate}</span> : null;

/** Shows text in which lines that start with + or - are differences. */
export const Lines = ({ lines }: { lines: readonly string[] }) => (
  <pre>
    {lines.map((line) => (
      <div class={/^\s*\+ /.test(line) ? "added" : /^\s*- |: DELETE$/.test(line) ? "deleted" : ""}>{visible(line)}</div>
    ))}
  </pre>
);

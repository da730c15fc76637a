// Small parts that several views use.
import { type ComponentChildren, createContext } from "preact";
import { useContext } from "preact/hooks";
import { markSpaces } from "@etcd-ts/etcdctl/page-api";
import type { Answer, Called, Loaded } from "./calls.ts";

export interface SessionState extends Answer<"about"> {
  readonly revision: number;
  /** Why the last poll has failed. */
  readonly problem: string | undefined;
  /** A snapshot or backup is compared with the live cluster. */
  readonly withCluster: boolean;
  /** Names the later side of a comparison: "now" only for the live cluster. */
  readonly present: string;
}

/** What does not change while the page is open, and the latest state of the connection. */
export const Session = createContext({} as SessionState);

export const count = (value: number): string => value.toLocaleString("en");
export const keysText = (value: number): string => `${count(value)} ${value === 1 ? "key" : "keys"}`;
export const timeText = (ms: number | undefined): string => (ms ? new Date(ms).toLocaleString("sv") : "");
export const clockText = (ms: number | undefined): string => timeText(ms).slice(11);

export function secondsText(seconds: number): string {
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7_200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.floor(seconds / 3_600)} h` : `${Math.floor(seconds / 86_400)} days`;
}

/** Escapes the characters that reverse the text after them, as the names in a listing do. */
const inOrder = (text: string): string =>
  text.replace(/[\u202a-\u202e\u2066-\u2069]/g, (character) => `\\u${character.charCodeAt(0).toString(16)}`);

/** A browser does not draw a carriage return. */
export const visible = (text: string): string => inOrder(text).replaceAll("\r", "␍");

export const nameText = (name: string): string => markSpaces(inOrder(name));

interface ButtonProps {
  readonly onClick: () => void;
  readonly kind?: "primary" | "danger" | "link";
  readonly isDisabled?: boolean;
  /** The second click of a double click does nothing. */
  readonly ignoresRepeat?: boolean;
  readonly children: ComponentChildren;
}

export const Button = ({ onClick, kind, isDisabled = false, ignoresRepeat = false, children }: ButtonProps) => (
  <button
    type="button"
    class={kind}
    disabled={isDisabled}
    onClick={({ detail }) => (ignoresRepeat && detail > 1) || onClick()}
  >
    {children}
  </button>
);

export const Problem = ({ text }: { text: string | undefined }) =>
  text ? (
    <p role="alert" class="output">
      {text}
    </p>
  ) : null;

/** Shows why there is no answer, unless the top of the page says so already, and the age of one that is outdated. */
export function Status({ of }: { of: Loaded<unknown> & Partial<Called<unknown>> }) {
  const { problem } = useContext(Session);
  const { answer, atMs, reload, cancel } = of;
  const again = (title: string) =>
    reload && (
      <Button kind="link" onClick={reload}>
        {title}
      </Button>
    );
  const isWaiting = (answer === undefined && !of.problem) || (of.isStale && cancel);
  if (isWaiting) {
    return problem && !cancel ? null : (
      <p class="faint">
        Loading…{" "}
        {cancel && (
          <Button kind="link" onClick={cancel}>
            Cancel
          </Button>
        )}
      </p>
    );
  }
  if (of.problem && (!problem || cancel)) {
    return (
      <p role="alert">
        {of.problem} {answer !== undefined && `What follows is as of ${clockText(atMs)}.`}{" "}
        {cancel && again("Try again")}
      </p>
    );
  }
  return of.isOutdated && !problem ? (
    <p class="changed outdated">
      As of {clockText(atMs)}; keys have changed since. {again("Refresh")}
    </p>
  ) : null;
}

export const Fate = ({ fate }: { fate: string | undefined }) =>
  fate ? <span class={`fate ${fate}`}>{fate}</span> : null;

/** A box that scrolls must be reachable with the keyboard. */
export const SCROLLS = { tabIndex: 0 };

/** Shows text in which lines that start with + or - are differences. */
export const Lines = ({ lines }: { lines: readonly string[] }) => (
  <pre {...SCROLLS}>
    {lines.map((line) => (
      <div class={/^\s*\+ /.test(line) ? "added" : /^\s*- |: DELETE$/.test(line) ? "deleted" : ""}>{visible(line)}</div>
    ))}
  </pre>
);

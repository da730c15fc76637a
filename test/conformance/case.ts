/** The format of `testdata/cases/NAME.json`. Texts may use the variables of variables.ts. */
import fs from "node:fs";
import path from "node:path";

export const TESTDATA = path.join(import.meta.dirname, "testdata");

/** Kinds of values that differ between runs, and are replaced by placeholders. */
export type Volatile = "ids" | "term" | "index" | "size" | "hash" | "time" | "ttl" | "version" | "log" | "lease";
export type Rule = readonly [pattern: string, replacement: string, flags?: string];

/** How output is prepared for the comparison. The settings of a case apply to all of its steps. */
export interface Comparison {
  /** Values that are compared all the same, because they follow from the data. */
  readonly exact?: readonly Volatile[];
  /** `help` keeps the commands, flags and defaults of a help text. The others apply to standard output. */
  readonly as?: "hex" | "sha256" | "nonempty" | "help";
  readonly logs?: "noinfo" | "drop";
  /** Ignores the widths of columns. */
  readonly table?: "loose";
  readonly rules?: readonly Rule[];
  /** Keeps only the lines that match. */
  readonly keep?: string;
  /** Sorts members, and the keys of a lease. */
  readonly unorder?: boolean;
  readonly sort?: boolean;
  readonly uniq?: boolean;
  readonly ignore?: readonly ("stdout" | "stderr")[];
}

export interface CommandStep extends Comparison {
  /** Spaces separate words. Single quotes are literal, and double quotes allow escapes such as `\n` and `\x01`. */
  readonly run: string | readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  readonly stdin?: string;
  readonly stdinHex?: string;
  readonly stdinSize?: number;
  readonly stdinOpen?: boolean;
  /** Starts the command in the background, under this name. */
  readonly bg?: string;
  /** Seconds after which the command is killed, and recorded as timed out. */
  readonly timeout?: number;
  /** Sets each variable to the first group of its pattern. */
  readonly capture?: Readonly<Record<string, string>>;
}

/** Starts another server, usually on a restored data directory. */
export interface LaunchStep {
  readonly server: "launch";
  readonly name: string;
  /** Its name in variables. */
  readonly as?: string;
  readonly dir?: string;
  readonly flags?: readonly string[];
  readonly peerPort?: string;
  readonly learner?: boolean;
  readonly ready?: boolean;
}

export type ServerStep =
  LaunchStep | { readonly server: "stop" | "kill" | "start" | "restart" | "ready"; readonly member?: string };

export interface FileStep {
  readonly file: string;
  readonly mkdir?: boolean;
  readonly copy?: string;
  readonly text?: string;
  readonly hex?: string;
  /** Removes this many bytes from the end. */
  readonly cut?: number;
  /** Inverts the byte at this offset, which counts from the end if it is negative. */
  readonly flip?: number;
  readonly show?: "list" | "exists";
  readonly rules?: readonly Rule[];
}

export type Step = (
  | CommandStep
  | ServerStep
  | FileStep
  // Repeats a command until its output matches.
  | (Comparison & { readonly until: string; readonly matches: string; readonly record?: boolean })
  // These name a command in the background.
  | { readonly wait: string; readonly for: string; readonly times?: number }
  | { readonly write: string; readonly text: string }
  | { readonly close: string }
  | (Comparison & { readonly signal: string; readonly sig: NodeJS.Signals })
  | (Comparison & { readonly finish: string })
  // Waits for a metric of the first member.
  | { readonly metric: string; readonly is: number }
  // Milliseconds, for a rule of etcd that depends on the time alone.
  | { readonly sleep: number }
) & {
  /** Marks a step that depends on etcd's own database file, or on its panics. */
  readonly requires?: "real";
};

export interface ClusterSpec {
  /** A single member is named `default`. Three are `m1` to `m3`, and `m1` is the leader. */
  readonly members: 1 | 3;
  readonly flags?: readonly string[];
  readonly tls?: "server" | "mutual";
  /** Without this, a single member advertises etcd's default peer URL, and so has the well-known IDs. */
  readonly peer?: "real";
}

export interface Case extends Comparison {
  readonly name: string;
  readonly about: string;
  readonly cluster?: ClusterSpec;
  readonly clusters?: Readonly<Record<string, ClusterSpec>>;
  /** The value `port` stands for a free port. */
  readonly vars?: Readonly<Record<string, string>>;
  /** The first arguments of every `etcdctl`. */
  readonly ctl?: readonly string[];
  /** Steps that must succeed, and are not recorded. */
  readonly setup?: readonly (Step | string)[];
  readonly steps: readonly (Step | string)[];
}

/** Returns whether a case waits for timeouts, for the end of a lease or for elections. Those need an idle machine. */
export const dependsOnTime = ({ cluster, steps }: Case): boolean =>
  cluster?.members === 3 || /timeout=(?:\d+ms|[12]s)|lease grant \d"/.test(JSON.stringify(steps));

export const readCases = (): Case[] =>
  fs.readdirSync(path.join(TESTDATA, "cases")).map((file) => ({
    ...JSON.parse(fs.readFileSync(path.join(TESTDATA, "cases", file), "utf8")),
    name: path.basename(file, ".json"),
  }));

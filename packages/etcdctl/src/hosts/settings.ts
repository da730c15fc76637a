// The settings of etcd or an API server, under the names of their flags.
import path from "node:path";
import { askHost } from "../agent/ask.ts";
import type { SettingsSource } from "../agent/settings.ts";
import type { Obstacle } from "./obstacles.ts";
import type { HostWithTools } from "./tools.ts";

/** Go's spellings, and those of YAML 1.1. */
const TRUE = /^(?:1|t|true|y|yes|on)$/i;

export interface Setting {
  readonly value: string;
  /** If the value names a file: its path on the host. */
  readonly path: string;
  /** The file, unit or process that has it. */
  readonly origin: string;
}

export interface SettingsAnswer {
  /** A path, or the name of an image. */
  readonly program: string;
  /** The program is etcd's own executable, or our launcher, and so may be asked for its version or its help. */
  readonly isEtcd?: boolean | undefined;
  /** The variables whose flag is set too, with their origins. */
  readonly shadowed?: readonly string[] | undefined;
  readonly entries: Readonly<Record<string, Setting>>;
  /** The ETCDCTL_ variables that some installers keep with those of etcd. */
  readonly ofEtcdctl: Readonly<Record<string, Setting>>;
  /** Why the entries may be incomplete or wrong. */
  readonly doubt?: string | undefined;
  /** The doubt is a file that the program could not read either. */
  readonly isUnreadable?: boolean | undefined;
  /** The doubt is a manifest that does not exist. */
  readonly isMissing?: boolean | undefined;
  readonly configChangedMs?: number | undefined;
  /** Of a pod: the directories of the host that it mounts, and the other manifests of its name. */
  readonly hostPaths?: readonly string[] | undefined;
  readonly rivals?: readonly string[] | undefined;
  /** Of a pod: the mount of its data directory, if its two paths are different directories on the host. */
  readonly movedData?: Readonly<Record<"hostPath" | "mountPath", string>> | undefined;
  /** Of a process: its start, and whether its program has been replaced since. */
  readonly startedMs?: number | undefined;
  readonly isReplaced?: boolean | undefined;
}

export interface Change {
  readonly setting: string;
  /** Undefined if it is not set. */
  readonly before: string | undefined;
  readonly after: string | undefined;
}

export class Settings {
  readonly found: SettingsAnswer;

  constructor(found: SettingsAnswer) {
    this.found = found;
  }

  get doubt(): string | undefined {
    return this.found.doubt;
  }

  get isKnown(): boolean {
    return this.doubt === undefined;
  }

  /** That of an obstacle which rests on these settings. */
  get weight(): Obstacle["weight"] {
    return this.isKnown ? "certain" : "doubt";
  }

  /** Returns an empty text if it is not set. */
  flag(name: string): string {
    return this.found.entries[name]?.value ?? "";
  }

  /** Like `flag`, for a file. Returns its path on the host. */
  file(name: string): string {
    return this.flag(name) && (this.found.entries[name]?.path ?? "");
  }

  list(name: string): string[] {
    return this.flag(name).split(/ *, */).filter(Boolean);
  }

  isOn(name: string): boolean {
    return TRUE.test(this.flag(name));
  }

  originOf(name: string): string {
    return this.found.entries[name]?.origin ?? "";
  }

  mounts(directory: string): boolean {
    return this.found.hostPaths?.includes(path.posix.resolve("/", directory)) ?? false;
  }

  /** Where these settings are in doubt, those of the last start are the best evidence. */
  or(last: Settings | undefined): Settings {
    if (this.isKnown || !last) return this;
    return new Settings({ ...this.found, entries: { ...last.found.entries, ...this.found.entries } });
  }

  changesSince(earlier: Settings): Change[] {
    const names = new Set([...Object.keys(earlier.found.entries), ...Object.keys(this.found.entries)]);
    const shown = (name: string, value: string): string | undefined =>
      value === "" ? undefined : name.includes("password") ? "***" : value;
    return [...names]
      .sort()
      .filter((name) => earlier.flag(name) !== this.flag(name))
      .map((name) => ({ setting: name, before: shown(name, earlier.flag(name)), after: shown(name, this.flag(name)) }));
  }
}

/** Returns undefined for a source that is undefined, or a manifest that does not exist. */
export async function readSettings(
  at: HostWithTools,
  ...sources: readonly (SettingsSource | undefined)[]
): Promise<(Settings | undefined)[]> {
  const wanted = sources.filter((source) => source !== undefined);
  const answers = wanted.length > 0 ? await askHost(at, "settings", wanted) : [];
  return sources.map((source) => {
    const found = source && answers[wanted.indexOf(source)];
    return found ? new Settings(found) : undefined;
  });
}

export type SettingsReader = (...sources: readonly (SettingsSource | undefined)[]) => Promise<(Settings | undefined)[]>;

/** Each call starts Node on the host. So this reads the likely sources at once, and its result asks only for others. */
export async function readAhead(at: HostWithTools, likely: readonly SettingsSource[]): Promise<SettingsReader> {
  const keyOf = (source: SettingsSource | undefined): string => JSON.stringify(source);
  const known = new Map<string, Settings | undefined>();
  const read: SettingsReader = async (...sources) => {
    const missing = new Map(sources.filter((each) => !known.has(keyOf(each))).map((each) => [keyOf(each), each]));
    const found = await readSettings(at, ...missing.values());
    for (const [i, key] of [...missing.keys()].entries()) known.set(key, found[i]);
    return sources.map((each) => known.get(keyOf(each)));
  };
  await read(...likely);
  return read;
}

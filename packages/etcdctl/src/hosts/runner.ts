// What runs a member: a unit of systemd, or the kubelet of a kubeadm node.
import { commandLine, type Report, sentence } from "@etcd-ts/cli";
import type { SettingsSource } from "./agent/settings.ts";
import { linesOf } from "./execute.ts";
import type { Host } from "./ssh.ts";
import type { Unit } from "./systemd.ts";

const LOG_LINES = 15;
const LOG_COLUMNS = 400;

export interface StartWatch {
  /** Returns whether etcd has exited since the watch began, even if it was started again. */
  hasExited(): Promise<boolean>;
  log(): Promise<Report>;
}

export interface Runner {
  readonly kind: "systemd" | "kubeadm";
  /** Starting it starts etcd. It may be missing: see `requireUnit`. */
  readonly unit: Unit;
  /** Names what `stop` stops. */
  readonly title: string;
  /** Where the settings of the next start are. */
  readonly source: SettingsSource;
  /** @param keepsData lets requests end, and etcd transfer its leadership */
  stop(host: Host, options: { readonly keepsData: boolean }): Promise<void>;
  /** Call it before a start. */
  watchStart(host: Host): Promise<StartWatch>;
  /** Returns the version that the next start runs, such as `3.5.30`, and whether that is etcd-ts, if it is known. */
  releaseOf(host: Host, program: string): Promise<Release | undefined>;
}

export interface Release {
  readonly version: string;
  /** The release of etcd-ts; empty for etcd, and undefined if that is unknown. */
  readonly own: string | undefined;
}

/** Leaves out what buries the cause of an exit: routine lines, the usage text, and the frames of a stack. */
export function logReport(title: string, log: string): Report {
  const lines = linesOf(log);
  const telling = lines.filter((line) => !/"level":"(?:info|debug)"|^\s|^[\w./]+\(.*\)$/.test(line));
  const shown = (telling.length > 0 ? telling : lines).slice(-LOG_LINES);
  return [sentence(`The end of ${title}:`), shown.map((line) => commandLine(line.slice(0, LOG_COLUMNS)))];
}

// What runs a member: a unit of systemd, or the kubelet of a kubeadm node.
import { commandLine, type Report, sentence } from "@etcd-ts/cli";
import type { TlsPaths } from "@etcd-ts/client/net";
import type { SettingsSource } from "../agent/settings.ts";
import { answerOf, linesOf } from "./execute.ts";
import type { Machine } from "./machine.ts";
import type { Host } from "./network.ts";
import type { Obstacle } from "./obstacles.ts";
import type { Settings } from "./settings.ts";
import type { Unit } from "./systemd.ts";
import type { TlsRole } from "./tls-check.ts";

const LOG_LINES = 15;
const LOG_COLUMNS = 400;
/** As etcd, Go, its parser of flags and systemd write it. */
const FATAL =
  /"level":"(?:fatal|panic)"|\t(?:fatal|panic)\t|failed to verify flags|"failed to start"| C \| |^(?:panic|fatal error|unexpected fault)|^invalid value|^flag provided but not|Failed at step/;

export interface StartWatch {
  /** Returns whether etcd has exited since the watch began, even if it was started again. */
  hasExited(): Promise<boolean>;
  log(): Promise<Report>;
}

export interface Runner {
  /** Starting it starts etcd. It may be missing: see `requireUnit`. */
  readonly unit: Unit;
  /** Names what `stop` stops. */
  readonly title: string;
  /** What the operator types for that. */
  readonly stopCommand: string;
  /** Where the settings of the next start are. */
  readonly source: SettingsSource;
  /** @param keepsData lets requests end, and etcd transfer its leadership */
  stop(host: Host, options: { readonly keepsData: boolean }): Promise<void>;
  /** Call it before a start. */
  watchStart(host: Host): Promise<StartWatch>;
  /** Returns the end of what etcd has logged since its last start. */
  lastLog(host: Host): Promise<string>;
  /** Returns the release that the next start runs, if that is known. */
  releaseOf(host: Host, settings: Settings): Promise<Release | undefined>;
  /** Returns the directory on which etcd starts if its settings name none. */
  defaultDataDir?(name: string): string;
  /** Returns certificates that only root on the host can read, and which clients elsewhere have no copy of. */
  clientFiles?(settings: Settings): TlsPaths;
  /** Returns what else would keep the things that `stop` stops from returning. */
  obstaclesOn?(machine: Machine): Promise<Obstacle[]>;
  /** Returns the command that renews one of etcd's certificates. */
  renewalOf?(role: TlsRole): string;
  /** Returns how to add a reinstalled host, where that takes more than `cluster join`. @param address of one that works */
  stepsToAdd?(address: string): Report;
  /** Its etcd asks each peer for its hash before it answers any, so members that start together wait 7 s. */
  readonly startsAlone?: boolean;
  /** Sentences for a restore, for a reboot, and for settings that name another data directory. */
  readonly notes?: Readonly<Record<"restore" | "reboot" | "otherDirectory", string>>;
}

export interface Release {
  /** Such as `3.5.30`. */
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

/** Returns the error that has ended etcd, in one line; undefined if the log shows none. */
export function lastErrorIn(log: string): string | undefined {
  const line = linesOf(log).find((each) => FATAL.test(each));
  const { msg = line, error } = answerOf<{ msg?: string; error?: string }>({ stdout: line ?? "" }) ?? {};
  return msg && `${msg}${error ? `: ${error}` : ""}`.slice(0, LOG_COLUMNS);
}

/** Options common to all long-running commands: file operations, progress, abort signal. */
import fs from "node:fs";
import { type FileSystem, systemFiles } from "../file-system.ts";

export interface Progress {
  /** Current activity in a word or two: `restoring`. */
  readonly what: string;
  readonly doneBytes: number;
  /** 0 if unknown. */
  readonly totalBytes: number;
}

export interface JobOptions {
  /** @deprecated Has no effect. */
  readonly clock?: unknown;
  readonly files?: FileSystem | undefined;
  readonly onProgress?: ((progress: Progress) => void) | undefined;
  /** When aborted, the command stops as soon as possible and removes what it has written. */
  readonly signal?: AbortSignal | undefined;
  /** Returns the free bytes on the disk of a directory; replaced by tests. */
  readonly freeBytes?: ((dir: string) => number) | undefined;
}

export interface Job {
  readonly files: FileSystem;
  /** Whether worker threads may be used. False if a test injects faults into `files`, which workers would bypass. */
  readonly hasThreads: boolean;
  readonly signal: AbortSignal | undefined;
  /** Reports at most `totalBytes` as done: pages can be read more than once. */
  progress(what: string, doneBytes: number, totalBytes: number): void;
}

export function jobOf({ files = systemFiles, onProgress, signal }: JobOptions): Job {
  return {
    files,
    hasThreads: files === systemFiles,
    signal,
    progress: (what, doneBytes, totalBytes) =>
      onProgress?.({ what, doneBytes: Math.min(doneBytes, totalBytes), totalBytes }),
  };
}

/** Copies mode and owner from a file to its replacement. */
export function keepModeAndOwner(from: string, to: string): void {
  const { mode, uid, gid } = fs.statSync(from);
  fs.chmodSync(to, mode & 0o777);
  const own = fs.statSync(to);
  if (own.uid !== uid || own.gid !== gid) fs.chownSync(to, uid, gid);
}

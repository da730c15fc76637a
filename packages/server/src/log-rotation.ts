/** Rules of log rotation, as in etcd's lumberjack: when a file is renamed, to what, and which old files are deleted. */
import fs from "node:fs";
import path from "node:path";
import { isoTime, zoneOffsetMinutes } from "./lib/clock.ts";

export type RotationConfig = ReturnType<typeof parseRotationConfig>;

/** Parses `--log-rotation-config-json`. Throws etcd's error text for malformed JSON or wrong types. */
export function parseRotationConfig(json: string) {
  let parsed: unknown;
  try {
    parsed = JSON.parse(json);
  } catch (error) {
    throw new Error(`improperly formatted log rotation config: ${(error as Error).message}`);
  }
  const found = new Map(Object.entries(Object(parsed)).map(([key, value]) => [key.toLowerCase(), value]));
  const take = <T extends number | boolean>(key: string, fallback: T): T => {
    const value = found.get(key);
    if (value === undefined || value === null) return fallback;
    if (typeof value !== typeof fallback) {
      const goType = typeof fallback === "number" ? "int" : "bool";
      throw new Error(
        `invalid log rotation config: json: cannot unmarshal ${typeof value === "boolean" ? "bool" : typeof value} into Go struct field logRotationConfig.${key} of type ${goType}`,
      );
    }
    return value as T;
  };
  const maxSize = take<number>("maxsize", 0);
  return {
    /** Size at which the file is rotated, in units of 2^20 bytes. */
    maxSizeMegabytes: maxSize > 0 ? maxSize : 100,
    /** Days to keep rotated files; 0 means no limit. */
    maxAgeDays: take<number>("maxage", 0),
    /** Number of rotated files to keep; 0 means all. */
    maxBackups: take<number>("maxbackups", 0),
    isLocalTime: take<boolean>("localtime", false),
    compress: take<boolean>("compress", false),
  };
}

const BACKUP = /^-(\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3})$/;

/** Formats a time for the name of a rotated file: `2026-11-23T07-52-22.325`. */
const backupStamp = (ms: number): string => isoTime(ms).substring(0, 23).replaceAll(":", "-");

const localMs = (nowMs: number, { isLocalTime }: RotationConfig): number =>
  nowMs + (isLocalTime ? zoneOffsetMinutes(nowMs) * 60_000 : 0);

export const mustRotate = (fileBytes: number, addedBytes: number, config: RotationConfig): boolean =>
  fileBytes > 0 && fileBytes + addedBytes > config.maxSizeMegabytes * 1024 * 1024;

/** Returns `name-<time>.ext` beside the file. */
export function backupPath(file: string, config: RotationConfig, nowMs: number): string {
  const { dir, name, ext } = path.parse(file);
  return path.join(dir, `${name}-${backupStamp(localMs(nowMs, config))}${ext}`);
}

/** Returns the rotated files of `file` among the entries of its folder, newest first. */
function backupsOf(file: string, entries: readonly string[]): { file: string; stamp: string }[] {
  const { dir, name, ext } = path.parse(file);
  const backups: { file: string; stamp: string }[] = [];
  for (const entry of entries) {
    const base = entry.endsWith(".gz") ? entry.substring(0, entry.length - 3) : entry;
    if (!base.startsWith(name) || !base.endsWith(ext)) continue;
    const stamp = BACKUP.exec(base.substring(name.length, base.length - ext.length))?.[1];
    if (stamp) backups.push({ file: path.join(dir, entry), stamp });
  }
  return backups.sort((a, b) => (a.stamp < b.stamp ? 1 : -1));
}

/** Returns the paths of the rotated files that are too many or too old. */
export function expiredBackups(
  file: string,
  entries: readonly string[],
  config: RotationConfig,
  nowMs: number,
): string[] {
  const { maxAgeDays, maxBackups } = config;
  const oldest = backupStamp(localMs(nowMs, config) - maxAgeDays * 86_400_000);
  return backupsOf(file, entries)
    .filter(({ stamp }, i) => (maxBackups > 0 && i >= maxBackups) || (maxAgeDays > 0 && stamp < oldest))
    .map((backup) => backup.file);
}

/** Replaces the file with `file.gz`, which gets its permissions. Keeps the file if that fails. */
export async function compressFile(file: string): Promise<void> {
  const { createGzip } = await import("node:zlib");
  const { pipeline } = await import("node:stream/promises");
  const { mode } = await fs.promises.stat(file);
  try {
    await pipeline(fs.createReadStream(file), createGzip(), fs.createWriteStream(`${file}.gz`, { mode }));
  } catch (error) {
    await fs.promises.rm(`${file}.gz`, { force: true });
    throw error;
  }
  await fs.promises.rm(file, { force: true });
}

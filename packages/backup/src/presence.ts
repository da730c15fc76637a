// How a process shows the others that use a repository that it is still there.
import { randomUUID } from "node:crypto";
import fs from "node:fs";
import os from "node:os";
import { READERS } from "./names.ts";
import type { Repository } from "./repository.ts";

const READER_REFRESH_MS = 60_000;
/** A reader on another machine counts as gone after this long without a refresh. */
const READER_STALE_MS = 10 * 60_000;
/** On this machine its process ID tells, even if it is suspended. The limit is for an ID that is used again. */
const LOCAL_READER_STALE_MS = 24 * 3_600_000;

export interface Presence {
  readonly host: string;
  readonly pid: number;
  /** Tells process IDs of different boots and containers apart. */
  readonly pidSpace: string;
  readonly aliveMs: number;
  /** Time since the boot, which a step of the clock does not change. */
  readonly uptimeMs?: number | undefined;
}

function pidSpace(): string {
  try {
    return `${fs.readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim()} ${fs.readlinkSync("/proc/self/ns/pid")}`;
  } catch {
    return os.hostname();
  }
}

export const ownPresence = (): Presence => ({
  host: os.hostname(),
  pid: process.pid,
  pidSpace: pidSpace(),
  aliveMs: Date.now(),
  uptimeMs: Math.round(os.uptime() * 1000),
});

const isLocal = (presence: Presence): boolean => presence.pidSpace === pidSpace();

/** Returns whether the process is known to have ended, which can be told only on its own machine. */
export function hasExited(presence: Presence): boolean {
  if (!isLocal(presence)) return false;
  // A container that is started again may get the same IDs.
  if (presence.pid === process.pid) return (presence.uptimeMs ?? 0) < (os.uptime() - process.uptime() - 1) * 1000;
  try {
    process.kill(presence.pid, 0);
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== "EPERM";
  }
}

/** Returns the time since the process was last seen. A sign of life from the future is no sign of life now. */
export const silenceMs = (presence: Presence): number =>
  Math.abs(
    isLocal(presence) && presence.uptimeMs !== undefined
      ? os.uptime() * 1000 - presence.uptimeMs
      : Date.now() - presence.aliveMs,
  );

/** Keeps `prune` from removing anything. Call it before reading the catalog. Has no effect without the right to write. */
export async function announceReader(repository: Repository): Promise<AsyncDisposable> {
  const { store } = repository;
  const name = `${READERS}${randomUUID()}.json`;
  const write = (): Promise<void> => store.write(name, repository.encodeJson(ownPresence())).catch(() => {});
  let writing = write();
  await writing;
  const timer = setInterval(() => {
    writing = writing.then(write);
  }, READER_REFRESH_MS).unref();
  return {
    async [Symbol.asyncDispose]() {
      clearInterval(timer);
      await writing;
      await store.remove([name]).catch(() => {});
    },
  };
}

/** Returns a reader that is at work, and the objects of those that are gone. */
export async function findReaders(repository: Repository): Promise<{ active: Presence | undefined; gone: string[] }> {
  let active: Presence | undefined;
  const gone: string[] = [];
  for (const { name } of await repository.store.list(READERS)) {
    if (!/\/[\da-f-]{36}\.json$/.test(name)) continue;
    const reader = await repository.readJsonIfIntact<Presence>(name);
    const staleMs = reader && isLocal(reader) ? LOCAL_READER_STALE_MS : READER_STALE_MS;
    if (reader && !hasExited(reader) && silenceMs(reader) < staleMs) active = reader;
    else gone.push(name);
  }
  return { active, gone };
}

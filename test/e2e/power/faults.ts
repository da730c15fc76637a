/**
 * Makes one disk operation of a running member fail, or simulates a full disk. The member may exit with an error, or
 * continue without the failed operation, but must not hang. After a restart, even one that follows a power cut, it must
 * have all acknowledged writes.
 */
import fs from "node:fs";
import os from "node:os";
import { Code } from "@etcd-ts/client";
import { codeOf } from "@etcd-ts/client/internal";
import { cutPowerAtEnd } from "./cuts.ts";
import type { Fault } from "./mount.ts";
import { LARGE_BATCH_VALUE_BYTES, type RecordingOptions, Session } from "./recordings.ts";

const { EIO, ENOSPC } = os.constants.errno;

interface FaultKind {
  readonly about: string;
  readonly fault: Omit<Fault, "first">;
}

/** The first member's folder, relative to the mount. */
const memberFolder = "m0/data/member";
const inWal = `${memberFolder}/wal`;
const inSnap = `${memberFolder}/snap`;
const database = `${inSnap}/db.lmdb`;
const snapFile = `${inSnap}/tmp-`;
const FOREVER = 1_000_000_000;

export const faultKinds: readonly FaultKind[] = [
  { about: "write to the log", fault: { operations: "w", errno: EIO, count: 1, pathPart: inWal } },
  { about: "sync of the log", fault: { operations: "sa", errno: EIO, count: 1, pathPart: inWal } },
  { about: "write to the database", fault: { operations: "w", errno: EIO, count: 1, pathPart: database } },
  { about: "sync of the database", fault: { operations: "sa", errno: EIO, count: 1, pathPart: database } },
  { about: "write to a .snap file", fault: { operations: "w", errno: EIO, count: 1, pathPart: snapFile } },
  { about: "sync of a .snap file", fault: { operations: "sa", errno: EIO, count: 1, pathPart: snapFile } },
  { about: "creation, renaming or removal", fault: { operations: "cmrut", errno: EIO, count: 1, pathPart: inSnap } },
  { about: "sync of a directory", fault: { operations: "d", errno: EIO, count: 1, pathPart: memberFolder } },
  { about: "disk full for the log", fault: { operations: "cmw", errno: ENOSPC, count: FOREVER, pathPart: inWal } },
  {
    about: "disk full for the database",
    fault: { operations: "cmw", errno: ENOSPC, count: FOREVER, pathPart: inSnap },
  },
];

export interface FaultOutcome {
  /** Operations that failed; empty if the member did not get that far. */
  readonly failed: readonly string[];
  readonly hasEnded: boolean;
  readonly problems: readonly string[];
}

/** Runs `members` members; the fault begins at matching operation number `first` on the first member's disk. */
export async function runWithFault(
  kind: FaultKind,
  first: number,
  { members: count, ...options }: RecordingOptions & { readonly members: number },
): Promise<FaultOutcome> {
  const flags = ["--snapshot-count=20", ...(options.flags ?? [])];
  await using session = await Session.open(count, { ...options, flags });
  const { mount, configs } = session;
  await session.start(...configs.keys());
  await mount.setFault({ ...kind.fault, first });
  const problems: string[] = [];
  let hasEnded = false;
  const [member] = session.members;
  try {
    await session.write(10, LARGE_BATCH_VALUE_BYTES);
    await session.write(30);
    if (member?.isRunning) {
      await session.compactAndDefragment(0).catch((error: unknown) => {
        // A disk error may be returned to the caller, but the request must not remain unanswered.
        if (codeOf(error) === Code.DeadlineExceeded && member.isRunning) throw error;
      });
    }
    await session.write(40);
    hasEnded = !member?.isRunning;
    if (mount.failed.length === 0) return { failed: [], hasEnded, problems };
    await mount.setFault(undefined);
    if (hasEnded) {
      const isFatal = (line: string) => line.includes('"level":"fatal"');
      const fatalLine = member?.log.split("\n").findLast(isFatal) ?? "";
      if (!/input\/output error|no space left|EIO|ENOSPC/i.test(fatalLine)) {
        problems.push(`the member exited without a fatal log line that names the error:\n${member?.log.slice(-1500)}`);
      }
      await session.start(0);
    }
    await session.write(20);
  } catch (error) {
    problems.push(`${(error as Error).message}\n${session.members[0]?.log.slice(-1500)}`);
  }
  const failed = [...mount.failed];
  const recording = await session.finish();
  try {
    problems.push(...(await cutPowerAtEnd(recording)));
  } finally {
    fs.rmSync(recording.folder, { recursive: true, force: true });
  }
  return { failed, hasEnded, problems };
}

// The log while its writes are under way: the disk confirms each one after raft may have moved on.
import { expect, test } from "vitest";
import { silentLogger } from "../lib/log.ts";
import { Entry, Snapshot } from "../pb/raftpb.ts";
import { RaftLog } from "./log.ts";
import { MemoryStorage } from "./storage.ts";

const newLog = (): RaftLog => new RaftLog(new MemoryStorage(), silentLogger, Number.POSITIVE_INFINITY);
const ofTerm = (term: number, indexes: readonly number[]): Entry[] =>
  indexes.map((index) => Entry.create({ term, index }));
const snapshotAt = (index: number): Snapshot => Snapshot.create({ metadata: { index, term: 1 } });

/** Appends entries, and hands them to the disk. Returns a function that completes their write. */
function beginWrite(log: RaftLog, entries: readonly Entry[]): () => void {
  log.append(entries);
  expect(log.unstable.nextEntries()).toEqual(entries);
  log.unstable.acceptInProgress();
  const { index, term } = log.lastEntryId();
  return () => {
    log.storage.append(entries);
    log.unstable.stableTo(index, term);
  };
}

test("a completed write neither drops nor repeats the entries behind it", () => {
  const log = newLog();
  const complete = beginWrite(log, ofTerm(1, [1]));
  beginWrite(log, ofTerm(1, [2]));
  log.append(ofTerm(1, [3]));
  complete();
  expect(log.entriesFrom(1, Number.POSITIVE_INFINITY)).toEqual(ofTerm(1, [1, 2, 3]));
  expect(log.unstable.nextEntries()).toEqual(ofTerm(1, [3]));
});

test("an entry that replaces one under way is applied only after its own write", () => {
  const log = newLog();
  const completeOld = beginWrite(log, ofTerm(1, [1]));
  const completeNew = beginWrite(log, ofTerm(2, [1]));
  log.commitTo(1);
  completeOld();
  expect([log.term(1), log.nextCommitted(false)]).toEqual([2, []]);
  completeNew();
  expect(log.nextCommitted(false)).toEqual(ofTerm(2, [1]));
});

test("entries wait for the newest snapshot, even if an earlier one has been written", () => {
  const log = newLog();
  log.restore(snapshotAt(3));
  log.unstable.acceptInProgress();
  log.restore(snapshotAt(5));
  log.maybeAppend({ term: 1, index: 5 }, ofTerm(1, [6]), 6);

  const complete = (index: number): void => {
    log.storage.applySnapshot(snapshotAt(index));
    log.unstable.stableSnapshotTo(index);
    log.appliedTo(index, 0);
  };
  complete(3);
  expect([log.snapshot(), log.nextCommitted(true)]).toEqual([snapshotAt(5), []]);
  complete(5);
  expect(log.nextCommitted(true)).toEqual(ofTerm(1, [6]));
});

test("the log refuses to replace a committed entry", () => {
  const log = newLog();
  log.append(ofTerm(1, [1]));
  log.commitTo(1);
  expect(() => log.maybeAppend({ term: 0, index: 0 }, ofTerm(2, [1]), 0)).toThrow("conflict with committed entry");
  expect(() => log.append(ofTerm(2, [1]))).toThrow("out of range");
  expect(log.term(1)).toBe(1);
});

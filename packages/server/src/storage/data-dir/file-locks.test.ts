import { describe, expect, it } from "vitest";
import { parseProcLocks } from "./file-locks.ts";

describe("parseProcLocks()", () => {
  it("returns the held flock and OFD write locks by device and inode", () => {
    const table = [
      "1: OFDLCK ADVISORY  WRITE -1 fe:00:2146967 0 EOF",
      "2: FLOCK  ADVISORY  WRITE 15668 fe:00:2146965 0 EOF",
      "3: POSIX  ADVISORY  WRITE 7 fe:00:1 0 EOF",
      "4: FLOCK  ADVISORY  READ 8 fe:00:2 0 EOF",
      "4: -> FLOCK  ADVISORY  WRITE 9 fe:00:3 0 EOF",
    ].join("\n");
    expect([...parseProcLocks(table)]).toEqual([
      ["fe:00:2146967", "-1"],
      ["fe:00:2146965", "15668"],
    ]);
  });
});

import { describe } from "vitest";
import { backupFaults, inPlaceFaults, restoreFaults, versionChangeFaults } from "../testing/fault-walks.ts";

describe("a fault at any step of", () => {
  restoreFaults(["lmdb", ""], ["lmdb", "w/wal"]);
  inPlaceFaults("w/wal");
  versionChangeFaults("lmdb", "bbolt");
  backupFaults("", "w/wal");
});

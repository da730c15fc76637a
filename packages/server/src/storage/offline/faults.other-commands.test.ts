// @module-tag slow
import { describe } from "vitest";
import { engineChangeFaults, inPlaceFaults, saveFaults } from "../testing/fault-walks.ts";

describe("a fault at any step of", () => {
  inPlaceFaults("");
  engineChangeFaults(["bbolt", "lmdb"], ["lmdb", "bbolt"]);
  saveFaults("lmdb", "bbolt");
});

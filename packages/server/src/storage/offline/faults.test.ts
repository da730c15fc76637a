import { describe } from "vitest";
import { defragFaults, restoreFaults } from "../testing/fault-walks.ts";

describe("a fault at any step of", () => {
  defragFaults("lmdb", "bbolt");
  restoreFaults(["bbolt", ""]);
});

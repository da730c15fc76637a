/** Pins the usual result of `salvage`, which is a doubtful one. `UPDATE_GOLDEN=1` records the numbers for review. */
import fs from "node:fs";
import { expect, it } from "vitest";
import { temporaryFolder } from "../harness/processes.ts";
import { Random } from "../harness/traffic.ts";
import { commitNothing, eraseRoot, makeRootStale, swapRoots } from "./damages.ts";
import { SITUATIONS, type Situation, scoreOf } from "./quality.ts";
import { salvageDamaged } from "./salvage-damaged.ts";
import { storedMember } from "./stored-member.ts";

const FILE = new URL("testdata/quality.txt", import.meta.url);

it("salvage gets as many keys right, and names as few, as the reviewed file says", async () => {
  using folder = temporaryFolder("quality");
  const aged = await storedMember(folder.path);
  let text = "";
  for (const situation of Object.keys(SITUATIONS) as Situation[]) {
    const { keys, wrong, wrongUnnamed, rightNamed, wrongInComplete } = await scoreOf(aged, situation);
    text += `${situation}: ${wrong} of ${keys} wrong, ${wrongUnnamed} of them not named, ${wrongInComplete} with exit code 0; ${rightNamed} right and named\n`;
  }
  if (process.env["UPDATE_GOLDEN"] === "1") fs.writeFileSync(FILE, text);
  expect(text).toBe(fs.readFileSync(FILE, "utf8"));
}, 300_000);

it("salvage loses nothing if both meta pages lead to a lost root, and an earlier root is intact", async () => {
  using folder = temporaryFolder("quality");
  const aged = await storedMember(folder.path);
  const result = await salvageDamaged(aged, [commitNothing, eraseRoot], new Random(1));
  expect(result?.found).toMatchObject({ isComplete: true, database: { root: "search" } });
  expect(result?.state).toEqual(aged.states.get(aged.revision));
});

it("salvage calls the tree that etcd would open stale, although the other meta page leads to all keys", async () => {
  using folder = temporaryFolder("quality");
  const result = await salvageDamaged(await storedMember(folder.path), [swapRoots, makeRootStale], new Random(1));
  expect(result?.found).toMatchObject({ isComplete: true, isTreeStale: true, database: { root: "older" } });
});

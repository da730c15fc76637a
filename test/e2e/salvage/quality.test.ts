/** Pins the usual result of `salvage`, which is a doubtful one. `UPDATE_GOLDEN=1` records the numbers for review. */
import fs from "node:fs";
import { expect, it } from "vitest";
import { temporaryFolder } from "../harness/processes.ts";
import { SITUATIONS, type Situation, scoreOf } from "./quality.ts";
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

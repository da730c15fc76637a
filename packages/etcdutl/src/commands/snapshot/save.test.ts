import fs from "node:fs";
import { expect, it } from "vitest";
import { run, temporaryFolder, writeSnapshot } from "../../testing/harness.ts";

it.each([
  ["no source", "@/new.db"],
  ["two sources", "@/new.db --from=@/s.db --data-dir=@"],
  ["a restore point of a data directory", "@/new.db --data-dir=@ --rev=2"],
  ["a restore point of a file", "@/new.db --from=@/s.db --rev=2"],
  ["standard output for --from", "- --from=@/s.db"],
  ["its source as the new file", "@/./s.db --from=@/s.db"],
])("snapshot save refuses %s", async (_, line) => {
  const folder = temporaryFolder();
  writeSnapshot(`${folder}/s.db`, 1);
  const words = line.split(" ").map((word) => word.replace("@", folder));
  expect(await run(["snapshot", "save", ...words])).toMatchObject({ code: 128, out: "" });
  expect(fs.readdirSync(folder)).toEqual(["s.db"]);
});

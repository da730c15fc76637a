import { expect, it } from "vitest";
import { runChild } from "./child.ts";

it.each([
  ["", 'exec: "": executable file not found in $PATH'],
  ["/dev/null/job", "fork/exec /dev/null/job: not a directory"],
])("runChild() reports that %j cannot be started, and does not throw", async (word, reason) => {
  expect(await runChild({ words: [word], env: {} }, [])).toEqual({ kind: "notStarted", reason });
});

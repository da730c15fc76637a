import { setImmediate } from "node:timers/promises";
import { expect, it } from "vitest";
import { Host } from "../../../hosts/network.ts";
import { copyToAll } from "./state-files.ts";

const SNAPSHOT = { file: import.meta.filename, bytes: 1, sha256: "whole" };

/** One machine under two addresses. The copy through the second takes longer, and leaves `result`. */
function oneMachine(result: string): Host[] {
  let content = "";
  return ["first", "second"].map(
    (address) =>
      new Host(address, async (words) => {
        if (address === "second" && words.join().includes("cat >")) {
          content = "half";
          await setImmediate();
          content = result;
        }
        return { code: 0, stdout: words[0] === "sha256sum" ? content : "/dev/a 9 9 999999999 1% /", stderr: "" };
      }),
  );
}

it("copyToAll() accepts the copy of a machine that is listed twice, unless it differs", async () => {
  await expect(copyToAll(oneMachine("whole"), SNAPSHOT, () => {})).resolves.toBeUndefined();
  await expect(copyToAll(oneMachine("other"), SNAPSHOT, () => {})).rejects.toThrow(/the copy in first:\S+ differs/);
});

import { spawnSync } from "node:child_process";
import { expect, it } from "vitest";
import { remoteLine } from "./ssh.ts";

const WORDS = ["it's", "$(false) `false` $HOME", "a\\\\b\\0101\\c", "two\nlines!", "%s ü;*", "", "-n", "\\'1"];
const installed = ["sh", "bash", "zsh", "fish", "tcsh"].filter((name) => spawnSync(name, ["-c", "true"]).status === 0);

it.runIf(process.platform !== "win32")("remoteLine() keeps each word as it is in every login shell", () => {
  expect(installed).toContain("sh");
  for (const name of installed) {
    const { stdout } = spawnSync(name, ["-c", remoteLine(["printf", "<%s>", ...WORDS])], { encoding: "utf8" });
    expect(stdout, name).toBe(`etcd-ts-output\n${WORDS.map((word) => `<${word}>`).join("")}`);
  }
});

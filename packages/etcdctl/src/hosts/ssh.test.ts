import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import type { Io } from "@etcd-ts/cli";
import { expect, it, onTestFinished, vi } from "vitest";
import { LoginError, UnreachableHostError } from "./network.ts";
import { remoteLine, Ssh } from "./ssh.ts";

const WORDS = ["it's", "$(false) `false` $HOME", "a\\\\b\\0101\\c", "two\nlines!", "%s ü;*", "", "-n", "\\'1"];
const installed = ["sh", "bash", "zsh", "fish", "tcsh"].filter((name) => spawnSync(name, ["-c", "true"]).status === 0);

it.runIf(process.platform !== "win32")("remoteLine() keeps each word as it is in every login shell", () => {
  expect(installed).toContain("sh");
  for (const name of installed) {
    const { stdout } = spawnSync(name, ["-c", remoteLine(["printf", "<%s>", ...WORDS])], { encoding: "utf8" });
    expect(stdout, name).toBe(`etcd-ts-output\n${WORDS.map((word) => `<${word}>`).join("")}`);
  }
});

/** The two dead hosts end only when both are being tried. The others need a question, and fail if another is open. */
const SSH = `#!/bin/sh
cd "$(dirname "$0")"
case "$*" in
  *" -O exit "*) ;;
  *" -- dead1 "*) echo "ssh: connect to host: timed out" | tee meeting >&2; exit 255 ;;
  *" -- dead2 "*) cat meeting >&2; exit 255 ;;
  *BatchMode=yes*) echo "Permission denied (password)." >&2; exit 255 ;;
  *) mkdir question && sh -c "sh -c true" && rmdir question && echo root ;;
esac`;

it.runIf(process.platform === "linux")("logIn() tries all hosts at once, and asks its questions in turn", async () => {
  using folder = fs.mkdtempDisposableSync(path.join(os.tmpdir(), "ssh-"));
  fs.writeFileSync(path.join(folder.path, "ssh"), SSH, { mode: 0o755 });
  spawnSync("mkfifo", [path.join(folder.path, "meeting")]);
  vi.stubEnv("PATH", `${folder.path}:${process.env["PATH"]}`);
  onTestFinished(() => void vi.unstubAllEnvs());

  await using ssh = new Ssh({ sibling: (name: string) => [name] } as unknown as Io, new AbortController().signal);
  const logins = await Promise.allSettled(["dead1", "dead2", "a", "b", "c"].map((address) => ssh.logIn(address)));
  const outcomes = logins.map((each) => (each.status === "rejected" ? each.reason.constructor : "in"));
  expect(outcomes).toEqual([UnreachableHostError, UnreachableHostError, "in", "in", "in"]);
  await expect(ssh.logIn("d", { isQuiet: true })).rejects.toThrow(LoginError);
});

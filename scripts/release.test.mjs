// @ts-check
import { spawnSync } from "node:child_process";
import path from "node:path";
import { expect, test } from "vitest";

/**
 * The PATH has no programs, so that even a broken check cannot build or publish.
 * @param {string[]} args
 */
const release = (...args) =>
  spawnSync(process.execPath, [path.join(import.meta.dirname, "release.mjs"), ...args], {
    env: { HOME: process.env.HOME, PATH: import.meta.dirname },
    encoding: "utf8",
  });

test.each([
  [[], /choose one of .*--publish/],
  [["--rpm"], /choose one of/],
  [["--archives", "--dry-run", "--version=x"], /choose one of/],
  [["--dry-run", "--skip-tests"], /--skip-tests needs --archives/],
  [["--archives", "--platform=linux-x64"], /no archive for linux-x64/],
  [["--archives", "--rpm", "--platform=linux-arm64"], /lacks npm, .*rpmbuild .*qemu-aarch64 \(package qemu-user\)\n$/],
])("the release script refuses %j before it builds", (args, message) => {
  expect(release(...args)).toMatchObject({ status: 1, stderr: expect.stringMatching(message) });
});

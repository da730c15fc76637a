// @module-tag slow
// @ts-check
import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";
import manifest from "../package.json" with { type: "json" };
import { root } from "./ensure.mjs";

/** These pass their flags on to the server, to biome or to npm. */
const FORWARDING = ["start", "format", "lint", "pack"];

/**
 * Runs the command to which npm appends the arguments. The PATH has no programs, so that it cannot publish.
 * @param {string} script
 * @param {string[]} given
 */
function run(script, ...given) {
  const words = script.replace(/^(?:.* && )?node /, "").split(" ");
  return spawnSync(process.execPath, [...words, ...given], {
    cwd: root,
    env: { PATH: import.meta.dirname },
    encoding: "utf8",
  });
}

test.each(Object.entries(manifest.scripts).filter(([name]) => !FORWARDING.includes(name)))(
  "npm run %s answers --help, and a wrong flag with one line",
  (_, script) => {
    expect(run(script, "--help")).toMatchObject({ status: 0, stdout: expect.stringMatching(/npm |node /), stderr: "" });
    expect(run(script, "--nosuch")).toMatchObject({
      status: 2,
      stdout: "",
      stderr: "Unknown option '--nosuch'; see --help\n",
    });
  },
);

test("npm test names the command that runs one file", () => {
  expect(run(manifest.scripts.test, "a.test.ts")).toMatchObject({
    status: 2,
    stderr: expect.stringMatching(/: npx vitest run a\.test\.ts\n$/),
  });
});

test("npm run pack accepts the flags of npm", () => {
  expect(run(manifest.scripts.pack, "--dry-run", "--help")).toMatchObject({ status: 0, stderr: "" });
});

// `npm test`: installs and builds if necessary, then runs all static checks, the unit tests and the e2e tests. The last
// line is `N passed, N failed`, counting every test and every check.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { ensure, root } from "./ensure.mjs";

try {
  ensure();
} catch (error) {
  process.stdout.write(`${error.message}\n0 passed, 1 failed\n`);
  process.exit(1);
}

let passed = 0;
let failed = 0;
let skipped = 0;
const bin = (name) => path.join(root, "node_modules", ".bin", name);

function run(command, args) {
  // The tools in .bin are shell scripts on Windows.
  const shell = process.platform === "win32" && command !== process.execPath;
  return spawnSync(command, args, { cwd: root, stdio: "inherit", shell }).status === 0;
}

function check(title, command, args) {
  process.stdout.write(`\n== ${title}\n`);
  if (run(command, args)) passed++;
  else failed++;
}

function tests(project) {
  process.stdout.write(`\n== ${project} tests\n`);
  const report = path.join(os.tmpdir(), `etcd-ts-${project}-${process.pid}.json`);
  const ok = run(bin("vitest"), [
    "run",
    "--project",
    project,
    "--reporter=default",
    "--reporter=json",
    `--outputFile.json=${report}`,
  ]);
  let counted = 0;
  try {
    const result = JSON.parse(fs.readFileSync(report, "utf8"));
    passed += result.numPassedTests;
    failed += result.numFailedTests;
    skipped += result.numPendingTests + result.numTodoTests;
    counted = result.numFailedTests;
  } catch (error) {
    process.stdout.write(`no test report: ${error.message}\n`);
  }
  fs.rmSync(report, { force: true });
  // The run may fail without a failed test: if a file cannot be loaded, or an error occurs outside any test.
  if (!ok && counted === 0) failed++;
}

check("format", bin("biome"), ["format", "."]);
check("lint", bin("biome"), ["lint", "--error-on-warnings", "."]);
check("words", process.execPath, [path.join(root, "scripts", "check", "check-words.mjs")]);
check("layers", process.execPath, [path.join(root, "scripts", "check", "check-layers.mjs")]);
check("lock file", process.execPath, [path.join(root, "scripts", "check", "check-lock.mjs")]);
check("types", bin("tsc"), ["-p", "tsconfig.json"]);
tests("unit");
tests("e2e");
tests("conformance");

process.stdout.write(`\n${passed} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ""}\n`);
process.exit(failed === 0 ? 0 : 1);

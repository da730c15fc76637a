// `npm test`: installs and builds if necessary, then runs the static checks and the quick tests (test/levels.ts). The
// last line is `N passed, N failed`, counting every test and every check.
//
//   npm test -- --all               all tests but the long ones; those that need a missing program are skipped
//   npm test -- --long              only the long tests
//   npm test -- --all --no-skips    a skip is a failure, unless check/skips.mjs has its cause
//   npm test -- --slow-disk         each sync of our members takes 30 ms longer, which exposes races in tests
//   npm test -- --all --shard=1/2   the first half of the test files, so that two machines can share a run
//   npx vitest run FILE             only this file or folder
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { causeOfSkip } from "./check/skips.mjs";
import { exitWithUsageError, parseCommandLine } from "./command-line.mjs";
import { TYPE_CHECK } from "./check/types.mjs";
import { ensure, root } from "./ensure.mjs";

const { values: options, positionals } = parseCommandLine(import.meta.url, {
  allowPositionals: true,
  options: {
    all: { type: "boolean" },
    long: { type: "boolean" },
    "no-skips": { type: "boolean" },
    shard: { type: "string" },
    "slow-disk": { type: "boolean" },
  },
});
if (positionals.length > 0) exitWithUsageError(`To test single files, run: npx vitest run ${positionals.join(" ")}`);
if (options.all && options.long) exitWithUsageError("--all and --long select different tests: run one after the other");
if (options.shard !== undefined) {
  const [, part, parts] = /^([1-9]\d*)\/(\d+)$/.exec(options.shard) ?? [];
  if (!(Number(part) <= Number(parts))) exitWithUsageError(`--shard takes a part such as 1/2, not ${options.shard}`);
}
try {
  ensure();
} catch (error) {
  process.stdout.write(`${error.message}\n0 passed, 1 failed\n`);
  process.exit(1);
}

const SLOWEST_FILES = 15;
let passed = 0;
let failed = 0;
/** File and name of each skipped test. */
const skips = [];
const bin = (name) => path.join(root, "node_modules", ".bin", name);

function run(command, args) {
  // The tools in .bin are shell scripts on Windows.
  const shell = process.platform === "win32" && command !== process.execPath;
  const options = { cwd: root, stdio: "inherit", shell };
  if (!shell) return spawnSync(command, args, options).status === 0;
  // A path may contain spaces. npm's own script cannot find its folder if its bare name is quoted.
  const line = [command, ...args].map((word) => (/^[\w=.-]+$/.test(word) ? word : `"${word}"`)).join(" ");
  return spawnSync(line, options).status === 0;
}

function check(title, command, args) {
  process.stdout.write(`\n== ${title}\n`);
  if (run(command, args)) passed++;
  else failed++;
}

/** Prints the largest sums of the files' times, in the groups that `groupOf` makes of their paths. */
function printSlowest(title, files, groupOf, rowsMax) {
  const totals = new Map();
  for (const { name, startTime, endTime } of files) {
    const group = groupOf(path.relative(root, name).replaceAll(path.sep, "/"));
    totals.set(group, (totals.get(group) ?? 0) + (endTime - startTime) / 1000);
  }
  process.stdout.write(`\n== ${title}\n`);
  for (const [group, seconds] of [...totals].sort((a, b) => b[1] - a[1]).slice(0, rowsMax)) {
    process.stdout.write(`${seconds.toFixed(1).padStart(7)} s  ${group}\n`);
  }
}

/** Returns a file's package, its module of the server, or its folder of end-to-end tests. */
const folderOf = (file) => /^(?:packages\/server\/src\/|packages\/|test\/e2e\/|test\/)?[^/]+(?=\/)/.exec(file)[0];

/** Creates a folder that is removed at the end of the run. */
function temporaryFolder(name) {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), `etcd-ts-${name}-`));
  process.on("exit", () => fs.rmSync(folder, { recursive: true, force: true, maxRetries: 3 }));
  return folder;
}

/** Packs the npm packages for all tests that install them. */
function pack() {
  const folder = temporaryFolder("tarballs");
  check("packages", "npm", ["run", "pack", "--", "--pack-destination", folder]);
  process.env.ETCD_TS_TARBALLS = folder;
}

function tests(...projects) {
  process.stdout.write(`\n== ${projects.join(", ")} tests\n`);
  const report = path.join(os.tmpdir(), `etcd-ts-tests-${process.pid}.json`);
  const ok = run(bin("vitest"), [
    "run",
    ...projects.map((project) => `--project=${project}`),
    ...(level === "quick" ? ["--tagsFilter=not slow"] : []),
    ...(options.shard ? [`--shard=${options.shard}`] : []),
    "--reporter=default",
    "--reporter=json",
    `--outputFile.json=${report}`,
  ]);
  let counted = 0;
  try {
    const result = JSON.parse(fs.readFileSync(report, "utf8"));
    passed += result.numPassedTests;
    failed += result.numFailedTests;
    for (const { name, assertionResults } of result.testResults) {
      const chosen = assertionResults.filter(({ tags }) => level !== "quick" || !tags.includes("slow"));
      const left = chosen.filter(({ status }) => status !== "passed" && status !== "failed");
      skips.push(...left.map(({ fullName }) => `${path.relative(root, name)}: ${fullName}`));
    }
    counted = result.numFailedTests;
    printSlowest("time of each folder", result.testResults, folderOf);
    printSlowest("slowest files", result.testResults, (file) => file, SLOWEST_FILES);
  } catch (error) {
    process.stdout.write(`no test report: ${error.message}\n`);
  }
  fs.rmSync(report, { force: true });
  // The run may fail without a failed test: if a file cannot be loaded, or an error occurs outside any test.
  if (!ok && counted === 0) failed++;
}

if (!options.long) {
  check("format", bin("biome"), ["format", "."]);
  check("lint", bin("biome"), ["lint", "--error-on-warnings", "."]);
  check("layers", process.execPath, [path.join(root, "scripts", "check", "check-layers.mjs")]);
  check("lock file", process.execPath, [path.join(root, "scripts", "check", "check-lock.mjs")]);
  check("types", bin("tsc"), TYPE_CHECK);
  check("types of the page", bin("tsc"), ["-p", "packages/web"]);
}
if (options.all) pack();
const level = ["all", "long"].find((name) => options[name]) ?? "quick";
process.env.ETCD_TS_LEVEL = level;
// A Node that is too old for TypeScript must first get to the check of its version.
const { moduleCacheFolder } = await import("./module-cache.ts");
process.env.ETCD_TS_MODULE_CACHE = moduleCacheFolder(root);
if (options["slow-disk"]) process.env.ETCD_TS_SLOW_DISK_MS ??= "30";
tests(
  ...(options.long ? [] : ["unit", "storage-unit", "fault-unit"]),
  "isolated-unit",
  "e2e",
  ...(level === "quick" ? [] : ["conformance"]),
);
// After the tests, which must pass in a clone without these files.
if (options.all) check("build", "npm", ["run", "build"]);

if (options["no-skips"]) {
  const causes = skips.map(causeOfSkip);
  for (const cause of new Set(causes)) {
    process.stdout.write(`\n== skipped: ${cause ?? "without a known cause, which is a failure"}\n`);
    for (const test of skips.filter((_, i) => causes[i] === cause)) process.stdout.write(`${test}\n`);
  }
  if (causes.includes(undefined)) failed++;
}
if (level === "quick" && process.platform === "win32") {
  const reason = "many need the paths, file modes, signals or shell of Unix";
  process.stdout.write(`\nSkipped on Windows: all test files but those of test/windows.ts, because ${reason}.\n`);
  process.stdout.write("To run them, use Linux, macOS or WSL.\n");
} else if (level === "quick")
  process.stdout.write("\nThe tests tagged slow and most end-to-end tests need: npm test -- --all\n");
process.stdout.write(`\n${passed} passed, ${failed} failed${skips.length > 0 ? `, ${skips.length} skipped` : ""}\n`);
process.exit(failed === 0 ? 0 : 1);

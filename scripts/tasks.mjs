// The npm scripts that only run other programs. Each installs the dependencies first if necessary.
//
//   npm run build                                  builds the programs and the libraries
//   npm run libraries                              builds only the libraries
//   npm run types                                  checks the types
//   npm run pack -- [--pack-destination DIR]       packs the three npm packages
//   npm run unit -- [FILE...] [-t NAME]            runs the unit tests
//   npm run e2e -- [FILE...] [-t NAME]             runs the end-to-end tests and the recordings of etcd
//
// For the other flags of vitest, use `npx vitest run`.
// @ts-check
import { spawnSync } from "node:child_process";
import { exitWithUsageError, parseCommandLine } from "./bundled.mjs";
import { ensure, root } from "./ensure.mjs";

const LIBRARIES = [
  "node packages/client/build.mjs",
  "tsc -p packages/formats/tsconfig.build.json",
  "tsc -p packages/server/tsconfig.build.json",
];
const TEST_FILTERS = { allowPositionals: true, options: { testNamePattern: { type: "string", short: "t" } } };

/** @type {Record<string, { lines: string[], needsBuild?: boolean, accepts?: object }>} */
const TASKS = {
  build: { lines: LIBRARIES, needsBuild: true },
  libraries: { lines: LIBRARIES },
  types: { lines: ["tsc -p tsconfig.json", "tsc -p packages/web"] },
  pack: {
    lines: ["npm pack -w etcd-ts -w etcd-ts-tools -w @etcd-ts/client --ignore-scripts=false --loglevel=warn"],
    needsBuild: true,
    accepts: { options: { "pack-destination": { type: "string" } } },
  },
  unit: { lines: ["vitest run --project=unit --project=isolated-unit"], accepts: TEST_FILTERS },
  e2e: { lines: ["vitest run --project=e2e --project=conformance"], accepts: TEST_FILTERS },
};

const [name = "", ...args] = process.argv.slice(2);
const task = TASKS[name] ?? exitWithUsageError(`choose a task from ${Object.keys(TASKS).join(", ")}`);
parseCommandLine(import.meta.url, { ...task.accepts, args });
try {
  ensure({ installOnly: !task.needsBuild });
  for (const line of task.lines) {
    const [program = "", ...words] = line.split(" ");
    // npm has put node_modules/.bin on the PATH. On Windows, those programs are scripts, and need a shell.
    const shell = process.platform === "win32";
    const given = shell ? args.map((word) => `"${word}"`) : args;
    const { status, error } = spawnSync(program, [...words, ...given], { cwd: root, stdio: "inherit", shell });
    if (error) throw error;
    if (status !== 0) process.exit(status ?? 1);
  }
} catch (error) {
  process.stderr.write(`etcd-ts: ${/** @type {Error} */ (error).message}\n`);
  process.exit(1);
}

import os from "node:os";
import path from "node:path";
import { defaultExclude, defineConfig, type TestProjectInlineConfiguration, type TestUserConfig } from "vitest/config";
import { QUICK_E2E, SLOW_UNIT } from "./test/levels.ts";

const resolve = { conditions: ["etcd-ts-source", "import", "node", "default"] };
const ssr = { resolve: { conditions: resolve.conditions, externalConditions: resolve.conditions } };

// No test may reach the cluster of the developer's current etcdctl context.
process.env["XDG_CONFIG_HOME"] = path.join(os.tmpdir(), `etcd-ts-no-config-${process.pid}`);

const CONFORMANCE = "test/conformance/*.test.ts";
const isQuick = process.env["ETCD_TS_LEVEL"] === "quick";

const project = (test: TestUserConfig): TestProjectInlineConfiguration => ({
  resolve,
  ssr,
  test: { environment: "node", setupFiles: ["./test/seed.ts"], server: { deps: { inline: [/@etcd-ts\//] } }, ...test },
});

export default defineConfig({
  test: {
    globalSetup: ["./test/build-first.ts"],
    // At most one test per core: the programs under test keep etcd's timeouts, such as 2 s to connect and log in.
    maxWorkers: Math.min(os.availableParallelism(), 8),
    projects: [
      project({
        name: "unit",
        include: ["packages/*/src/**/*.test.ts", "scripts/**/*.test.mjs"],
        exclude: [...defaultExclude, ...(isQuick ? SLOW_UNIT : [])],
        testTimeout: 120_000,
      }),
      project({
        name: "e2e",
        include: isQuick ? [...QUICK_E2E] : ["test/**/*.test.ts"],
        exclude: [...defaultExclude, CONFORMANCE],
        testTimeout: 300_000,
        hookTimeout: 120_000,
      }),
      // Runs alone: the recorded command lines have timeouts of a second, which other tests' load would use up.
      project({
        name: "conformance",
        include: [CONFORMANCE],
        sequence: { groupOrder: 1 },
        maxWorkers: 1,
        maxConcurrency: 2,
        testTimeout: 300_000,
      }),
    ],
  },
});

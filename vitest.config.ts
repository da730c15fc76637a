import os from "node:os";
import path from "node:path";
import { defineConfig } from "vitest/config";

const resolve = { conditions: ["etcd-ts-source", "import", "node", "default"] };
const ssr = { resolve: { conditions: resolve.conditions, externalConditions: resolve.conditions } };

// No test may reach the cluster of the developer's current etcdctl context.
process.env["XDG_CONFIG_HOME"] = path.join(os.tmpdir(), `etcd-ts-no-config-${process.pid}`);

export default defineConfig({
  test: {
    projects: [
      {
        resolve,
        ssr,
        test: {
          name: "unit",
          include: ["packages/*/src/**/*.test.ts", "scripts/**/*.test.mjs"],
          environment: "node",
          globalSetup: ["./test/build-first.ts"],
          testTimeout: 60_000,
          // The default leaves one core idle, which is half of a two-core machine.
          maxWorkers: Math.max(2, os.availableParallelism() - 1),
          server: { deps: { inline: [/@etcd-ts\//] } },
        },
      },
      {
        resolve,
        ssr,
        test: {
          name: "e2e",
          include: ["test/**/*.test.ts"],
          environment: "node",
          globalSetup: ["./test/build-first.ts"],
          testTimeout: 300_000,
          hookTimeout: 120_000,
          fileParallelism: true,
          maxWorkers: 2,
          server: { deps: { inline: [/@etcd-ts\//] } },
        },
      },
    ],
  },
});

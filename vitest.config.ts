import os from "node:os";
import path from "node:path";
import { defineConfig } from "vitest/config";

const resolve = { conditions: ["etcd-ts-source", "import", "node", "default"] };
const ssr = { resolve: { conditions: resolve.conditions, externalConditions: resolve.conditions } };

// No test may reach the cluster of the developer's current etcdctl context.
process.env["XDG_CONFIG_HOME"] = path.join(os.tmpdir(), `etcd-ts-no-config-${process.pid}`);

export default defineConfig({
  test: {
    globalSetup: ["./test/build-first.ts"],
    // Tests wait for servers, elections and leases about half of their time.
    maxWorkers: Math.min(2 * os.availableParallelism(), 8),
    projects: [
      {
        resolve,
        ssr,
        test: {
          name: "unit",
          include: ["packages/*/src/**/*.test.ts", "scripts/**/*.test.mjs"],
          environment: "node",
          testTimeout: 120_000,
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
          testTimeout: 300_000,
          hookTimeout: 120_000,
          server: { deps: { inline: [/@etcd-ts\//] } },
        },
      },
    ],
  },
});

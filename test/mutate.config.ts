/** The configuration of vitest under `npm run mutate`: the chosen files, without the tests that `npm test` leaves out. */
import path from "node:path";
import { defineConfig } from "vitest/config";
import { MOCKING, project, WHOLLY_SLOW } from "../vitest.config.ts";
import { LONG_UNIT } from "./levels.ts";

const include: string[] = JSON.parse(process.env["ETCD_TS_MUTATE_TESTS"] ?? "[]");

export default defineConfig({
  root: path.dirname(import.meta.dirname),
  test: {
    globalSetup: ["./test/run-folder.ts"],
    projects: [
      project({
        include,
        exclude: [...WHOLLY_SLOW, ...LONG_UNIT],
        tags: [{ name: "slow", skip: true }],
        setupFiles: ["./test/seed.ts", "./test/shared-process.ts"],
        isolate: include.some((file) => MOCKING.includes(file)),
        // Below Stryker's own timeout, after which it has to start vitest again.
        testTimeout: 30_000,
      }),
    ],
  },
});

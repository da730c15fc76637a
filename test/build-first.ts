/** Worker threads and end-to-end tests run the bundles in dist/, so they are brought up to date before any test. */
import { spawnSync } from "node:child_process";
import path from "node:path";
import { registryEnvironment } from "./environment.ts";

export default function setup(): void {
  // Saves a second for tests that need no bundle.
  if (process.env["ETCD_TS_SKIP_BUILD"] === "1") return;
  const { status } = spawnSync(process.execPath, [path.join(import.meta.dirname, "..", "scripts", "ensure.mjs")], {
    env: registryEnvironment(),
    stdio: "inherit",
  });
  if (status !== 0) throw new Error("the build failed");
}

/** Checks `doctor --target-version` against the real programs. */
import { expect, it } from "vitest";
import {
  TARGET_VERSIONS,
  VERSIONED_FLAGS,
} from "../../../packages/etcdctl/src/commands/doctor/target-version/flags.ts";
import { followAdvice, runInstalled, serves } from "../harness/advice.ts";
import { run } from "../harness/processes.ts";
import { BINS, type Release, StockCluster } from "./stock-cluster.ts";

it.for(TARGET_VERSIONS)("etcd %s lacks exactly the flags that the table says", async (version, { skip }) => {
  const bin = BINS[version as Release] ?? skip();
  const wrong: string[] = [];
  for (const flag of new Set(VERSIONED_FLAGS.flatMap(({ flag, replacement }) => [flag, replacement ?? flag]))) {
    const { stderr } = await run(
      "etcd",
      ["--version", `--${flag}${flag.startsWith("feature-gates=") ? "=true" : ""}`],
      { bin },
    );
    const rows = VERSIONED_FLAGS.filter((row) => row.flag === flag || flag.startsWith(`${row.flag}=`));
    if (/not defined|invalid value/.test(stderr) !== rows.some(({ lackedBy }) => lackedBy.includes(version)))
      wrong.push(flag);
  }
  expect(wrong).toEqual([]);
});

it.skipIf(!BINS["3.5"])("doctor names the flags to change, and its dry run works beside the member", async () => {
  await using cluster = new StockCluster();
  await cluster.start("3.5", "--enable-v2", "--wal-dir", cluster.at("the log"));
  // Hashing commits the database.
  await cluster.call("maintenance/hash");
  const { code, stdout } = await runInstalled("etcdctl", [
    "--endpoints",
    cluster.first.endpoint,
    "doctor",
    "--interval=10ms",
    "--target-version=3.6",
  ]);
  expect(code).toBe(1);
  expect(stdout).toMatch(/remove\s+--enable-v2[\s\S]*environment variables/);
  const output = await followAdvice(stdout, { only: /migrate/, check: () => serves(cluster.first) });
  expect(output).toMatch(/obstacle +the log has \d+ v2 request/);
});

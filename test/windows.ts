/**
 * The test files that `npm test` runs on Windows. Many of the others assume Unix: its paths, file modes, signals, symbolic
 * links or shell, or that an open database can be replaced. Add a file here once it has passed on Windows or under Wine.
 */
export const WINDOWS_UNIT: readonly string[] = [
  "packages/cli/src/{diff,durations,lines,prefixes,windows}.test.ts",
  "packages/client/src/{concurrency,text}/*.test.ts",
  "packages/etcdctl/src/commands/{administration,doctor/checks/checks}.test.ts",
  "packages/formats/src/{defrag-rule,key-table}/*.test.ts",
];

export const WINDOWS_E2E: readonly string[] = ["test/e2e/docs/links.test.ts", "test/e2e/interop/main-job.test.ts"];

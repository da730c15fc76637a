/** What `npm test` runs without `--all`: the unit tests but the slow ones, and these end-to-end tests. */
export const QUICK_E2E: readonly string[] = [
  "test/promises/*.test.ts",
  "test/e2e/interop/main-job.test.ts",
  "test/e2e/docs/{demo,links,safe-to-paste}.test.ts",
  "test/e2e/cli/printed-flags.test.ts",
];

/** Each takes more than five seconds. */
export const SLOW_UNIT: readonly string[] = [
  "packages/client/src/{failover,tls}.test.ts",
  "packages/etcd-ts/src/*.test.ts",
  "packages/etcdutl/src/{directories,input/input,commands/snapshot/restore-all}.test.ts",
  "packages/server/src/{boot,boot.cluster,auth/auth.model,raft/sim/sim,transport/transport}.test.ts",
  "packages/server/src/storage/{backend/backend,bolt/bolt}.test.ts",
  "packages/server/src/storage/offline/{faults,offline,properties}.test.ts",
];

/** Only `--long` runs these: random load and faults over many rounds, and further combinations of programs. */
export const LONG_E2E: readonly string[] = [
  "test/e2e/backup/{model,year}.test.ts",
  "test/e2e/client/long-waits.test.ts",
  "test/e2e/cluster/{audit,auto-defrag,cluster,corruption,damage,lagging}.test.ts",
  "test/e2e/interop/{apply-rules,churn,main-job-other-tools,mixed,mixed-versions,upgrade}.test.ts",
  "test/e2e/kubernetes/{deletions,rescue}.test.ts",
  "test/e2e/power/power.test.ts",
  "test/e2e/server/{failpoints,hostile-content,long-writes,overload,torment}.test.ts",
];

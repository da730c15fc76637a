/** What `npm test` runs without `--all`: the unit tests but the slow ones, and these end-to-end tests. */
export const QUICK_E2E: readonly string[] = [
  "test/promises/*.test.ts",
  "test/e2e/interop/main-job.test.ts",
  "test/e2e/docs/{demo,readme,links,safe-to-paste}.test.ts",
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

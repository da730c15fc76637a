/** What `npm test` runs without `--all`: the unit tests and these end-to-end tests, apart from those tagged `slow`. */
export const QUICK_E2E: readonly string[] = [
  "test/promises/*.test.ts",
  "test/e2e/backup/{bucket-commands,wrong-source}.test.ts",
  "test/e2e/docs/{demo,links,safe-to-paste}.test.ts",
  "test/e2e/cli/{cluster-join,durable-save,next-start,printed-flags}.test.ts",
  "test/e2e/harness/environment.test.ts",
  "test/e2e/outage-simulation/*.test.ts",
];

/** These walk the heap, which is slow in a large shared process. */
export const HEAP_BOUND_UNIT: readonly string[] = ["packages/server/src/api/http/pprof.test.ts"];

/** Only `--long` runs these, and those of {@link LONG_E2E}. */
export const LONG_UNIT: readonly string[] = [
  "packages/server/src/{auth/auth.model,raft/sim/sim,storage/backend/commit-stress.seeds}.test.ts",
  "packages/server/src/storage/offline/{faults.variants,properties}.test.ts",
];

/** Random load and faults over many rounds, further combinations of programs, and slow tests beside the main jobs. */
export const LONG_E2E: readonly string[] = [
  "test/e2e/backup/{model,stores,year}.test.ts",
  "test/e2e/cli/{from,json-output,slow-link,slow-reader,stray-etcd,ui,ui-edit,ui-parts,ui-shown,ui-time}.test.ts",
  "test/e2e/client/long-waits.test.ts",
  "test/e2e/cluster/{audit,auto-defrag,corruption,damage,lagging,robustness,short-disk}.test.ts",
  "test/e2e/cluster/{bootstrap,discovery,membership,peer-tls}.test.ts",
  "test/e2e/containers/*.test.ts",
  "test/e2e/cost/far-login.test.ts",
  "test/e2e/interop/{apply-rules,certificates,churn,mixed,mixed-versions,releases,surface-real,upgrade}.test.ts",
  "test/e2e/interop/{doctor-advice,doctor-advice-looks,doctor-advice-space,main-job-other-tools,restore-sources}.test.ts",
  "test/e2e/interop/{cluster-over-ssh,dead-ends,disasters,own-machines}.test.ts",
  "test/e2e/kubernetes/{deletions,manifest,rescue,salvage}.test.ts",
  "test/e2e/migration/obeyed.test.ts",
  "test/e2e/power/power.test.ts",
  "test/e2e/proxies/*.test.ts",
  "test/e2e/salvage/properties.test.ts",
  "test/e2e/server/{failpoints,full-disk,hostile-content,long-writes,overload,torment}.test.ts",
  "test/e2e/server/{alerts,announced,configuration,debug,gateway,grpc-proxy,stalled-outputs,tracing}.test.ts",
  "test/e2e/wine/*.test.ts",
];

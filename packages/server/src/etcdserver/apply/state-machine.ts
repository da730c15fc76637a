// The state that apply changes, and where in the log it resumes.
import type { Auth } from "../../auth/index.ts";
import type { Lessor } from "../../lease/index.ts";
import type { Cluster } from "../../membership/index.ts";
import type { MvccStore } from "../../mvcc/index.ts";
import type { Backend } from "../../storage/index.ts";
import type { AlarmStore } from "./alarms.ts";
import type { Quota } from "./quota.ts";
import type { Bootstrapped } from "../bootstrap/bootstrap.ts";

/** Replicated state that committed entries are applied to, and the limit on its size. */
export interface StateMachine {
  readonly backend: Backend;
  readonly store: MvccStore;
  readonly lessor: Lessor;
  readonly auth: Auth;
  readonly cluster: Cluster;
  readonly alarms: AlarmStore;
  readonly quota: Quota;
}

/** Position in the log at which apply resumes after a start. */
export type ApplyStart = Pick<
  Bootstrapped,
  "snapshotIndex" | "confState" | "consistentIndex" | "isLogWhole" | "lastIndex" | "lastMembers"
>;

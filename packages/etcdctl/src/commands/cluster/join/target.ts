// All that differs between the join of a host and that of a pod. index.ts has the steps, and plan.ts the decisions.
import type { Report } from "@etcd-ts/cli";
import type { JoinRequest } from "@etcd-ts/cli/operations";
import type { MemberView, View } from "../../../agent/view.ts";
import type { ClusterAccess } from "../../../hosts/cluster-access.ts";
import type { Result } from "../../../hosts/execute.ts";
import type { Obstacle } from "../../../hosts/obstacles.ts";
import type { StartWatch } from "../../../hosts/runner.ts";
import type { Candidate, JoinChoices, JoinPlan } from "./plan.ts";

export interface Examined extends JoinChoices {
  readonly view: View;
  readonly candidate: Candidate;
}

/** Parts of the list of steps, and the warnings below it. */
export interface StepTexts {
  readonly stop: string;
  readonly start: string;
  readonly beforePromotion: readonly string[];
  readonly warnings: readonly string[];
}

export type NewMember = Omit<JoinRequest, "snapshot" | "dataDir" | "walDir">;

export interface JoinTarget {
  readonly access: ClusterAccess;
  /** Fields of the JSON result that say where the member is. */
  readonly place: Readonly<Record<string, string>>;
  examine(): Promise<Examined>;
  /** For old data that `examine` has left out, because reading it changes something. Only a replacement needs it. */
  examineData?(): Promise<Examined>;
  /** For a member that etcd lists as a voter. A start script may have left it without a vote. */
  examineVote?(examined: Examined): Promise<Examined>;
  /** For a member whose stop runs a hook, which may change the members. */
  examineStopped?(): Promise<Examined>;
  /** @throws HostError if the member could not be stopped and started */
  prepare(): Promise<StepTexts>;
  /** Returns the configuration and connectivity problems that would prevent a start beside these members. */
  obstacles(plan: JoinPlan, peers: readonly MemberView[]): Promise<Obstacle[]>;
  /** @throws HostError unless a database of this size can be written */
  requireFreeSpace(bytes: number): Promise<void>;
  /** @throws HostError if another run may have begun */
  requireExclusive(): Promise<void>;
  stop(): Promise<void>;
  /** Saves a snapshot of that member, for `write`. */
  saveSnapshot(endpoint: string): Promise<Result>;
  /** Returns the directory with the old data, if there was any. */
  write(member: NewMember): Promise<string | undefined>;
  /** @param isStopped false if the learner of an earlier run is running */
  start(isStopped: boolean): Promise<StartWatch>;
  /** A repeated run changes nothing for a voter, so all that must last is done here. */
  beforePromotion?(learner: MemberView): Promise<void>;
  /** Waits for the programs that have stopped with etcd. */
  awaitDependents?(): Promise<void>;
  /** Called when the member is a healthy voter, even if this run has changed nothing. Returns what is left to do. */
  finish?(): Promise<Report>;
  /** Says what a dry run leaves behind from an earlier run. */
  leftBehind?(): Promise<Report>;
}

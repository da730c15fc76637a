// The steps of a restore, for hosts in memory.
import type { BuiltAnswer, MemberState, PlanAnswer, RestoreStep } from "@etcd-ts/cli/operations";
import { COPY } from "../../commands/cluster/job/snapshot-copy.ts";
import type { Result } from "../../hosts/execute.ts";
import type { FakeCluster } from "./cluster.ts";
import type { FakeHost } from "./host.ts";
import { answer, failure, flagIn, success } from "./tools.ts";

/** The steps that depend on how a cluster in memory keeps its data. */
export interface Restorer {
  plan(host: FakeHost, args: readonly string[]): PlanAnswer;
  state(host: FakeHost, args: readonly string[]): MemberState;
  /** @param snapshot the content of the copy from which the member was built */
  exchange(host: FakeHost, args: readonly string[], snapshot: string): Result;
}

export function takeStep(
  { cluster, host }: { readonly cluster: FakeCluster; readonly host: FakeHost },
  step: RestoreStep,
  args: readonly string[],
): Result {
  const { restorer } = cluster;
  const { needsStopToBuild } = host;
  const snapshot = host.files.get(COPY);
  const token = flagIn(args, "initial-cluster-token");
  if (snapshot === undefined && (step.name === "plan" || step.name === "build")) return failure("Error: no snapshot");

  switch (step.name) {
    case "plan":
      return answer({ ...restorer.plan(host, args), outline: { members: [], databaseBytes: 1, unpackedBytes: 0 } });
    case "state":
      return answer(restorer.state(host, args));
    case "check":
      return answer<MemberState>({ ...restorer.state(host, args), needsStopToBuild });
    case "build":
      if (step.isBeforeStop && needsStopToBuild) return answer<BuiltAnswer>({ needsStopToBuild });
      host.built = { token, snapshot: snapshot ?? "" };
      cluster.pass(`build ${host.address}`);
      return answer<BuiltAnswer>({});
    case "exchange": {
      const { built } = host;
      host.built = undefined;
      return built?.token === token ? restorer.exchange(host, args, built.snapshot) : failure("Error: it is gone");
    }
    case "discard":
      host.built = undefined;
      return success();
  }
}

/** All gRPC services of a member, with the checks around every call. */
import { Election, Lock } from "@etcd-ts/client/wire";
import type { ServiceRegistration } from "../../rpc/index.ts";
import { withAudit } from "./audit.ts";
import { authService } from "./auth.ts";
import { clusterService } from "./cluster.ts";
import type { ApiDeps } from "./context.ts";
import { electionService } from "./election.ts";
import { LeaderMonitor, withLeaderWatch, withRequestStats } from "./guard.ts";
import { healthService, ServingState } from "./health.ts";
import { kvService } from "./kv.ts";
import { leaseService } from "./lease.ts";
import { withUnknownErrors } from "./local-client.ts";
import { lockService } from "./lock.ts";
import { maintenanceService } from "./maintenance.ts";
import { watchService } from "./watch.ts";

export interface ApiServices {
  readonly onAllPorts: readonly ServiceRegistration[];
  /** Not served on the peer port. */
  readonly onClientPorts: readonly ServiceRegistration[];
}

/** Unary methods that wait for other clients. */
export const WAITING_METHODS: ReadonlySet<string> = new Set([Lock.methods.lock.path, Election.methods.campaign.path]);

/** `around` wraps the handlers of each service. It sees only calls that have passed the checks. */
export function apiServices(
  deps: ApiDeps,
  around: (registration: ServiceRegistration) => ServiceRegistration = (registration) => registration,
): ApiServices {
  const serving = new ServingState();
  const monitor = new LeaderMonitor(deps);
  const guarded = (registration: ServiceRegistration) =>
    withRequestStats(withLeaderWatch(withAudit(around(registration), deps), monitor), deps);
  return {
    onAllPorts: [
      kvService(deps),
      watchService(deps),
      leaseService(deps),
      clusterService(deps),
      authService(deps),
      maintenanceService(deps, serving),
      healthService(deps, serving),
    ].map(guarded),
    onClientPorts: [lockService(deps), electionService(deps)].map(withUnknownErrors).map(guarded),
  };
}

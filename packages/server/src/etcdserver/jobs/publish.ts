// Publishes the name and client URLs of this member to the cluster.

import { hexId } from "../../lib/bytes.ts";
import { DamageError } from "../../lib/damage.ts";
import { failpoint } from "../../lib/failpoint.ts";
import { goDuration } from "../../lib/go-format.ts";
import { attributesToJson } from "../../membership/index.ts";
import { attributesPath } from "../apply/v2-request.ts";
import { PUBLISH_RETRY_MS } from "../limits.ts";
import { requestTimeoutMs } from "../../config/index.ts";
import type { Leadership } from "../consensus/leadership.ts";
import type { Proposals } from "../consensus/proposals.ts";
import type { IndexWaiters } from "../consensus/waiters.ts";
import type { Environment } from "../environment.ts";
import type { StateMachine } from "../apply/state-machine.ts";
import type { Transport } from "../transport.ts";
import { chooseClusterRequests } from "./cluster-requests.ts";

interface PublishDeps {
  readonly env: Environment;
  readonly state: Omit<StateMachine, "alarms" | "quota">;
  readonly applied: IndexWaiters;
  readonly leadership: Leadership;
  readonly proposals: Proposals;
  readonly transport: Transport;
}

/** Retries until it succeeds; resolves with false if the member stops or halts first. */
export async function publishMember(deps: PublishDeps, stop: AbortSignal): Promise<boolean> {
  const { applied, leadership, proposals } = deps;
  const { clock, config, logger } = deps.env;
  const { cluster } = deps.state;
  const clientUrls = [...config.advertiseClientUrls];
  const memberAttributes = { name: config.name, clientUrls };
  const path = attributesPath(hexId(cluster.localId));
  const fields = {
    "local-member-id": hexId(cluster.localId),
    "local-member-attributes": `{Name:${config.name} ClientURLs:[${clientUrls.join(" ")}]}`,
    "request-path": path,
    "cluster-id": hexId(cluster.id),
    "publish-timeout": goDuration(requestTimeoutMs(config)),
  };
  failpoint("beforePublishing");
  for (;;) {
    try {
      // The request format depends on the cluster version. A new member knows it after applying its own addition.
      while (!cluster.localMember())
        await applied.waitAtMost(applied.reached + 1, requestTimeoutMs(config), clock, stop);
      // It also depends on the other members, which may start later: a quorum of them runs once there is a leader.
      await leadership.elected();
      if ((await chooseClusterRequests({ ...deps, cluster })) === "v3")
        await proposals.putRecord({ clusterMemberAttrSet: { memberId: cluster.localId, memberAttributes } });
      else await proposals.putV2(path, attributesToJson(memberAttributes));
      logger.info("published local member to cluster through raft", fields);
      return true;
    } catch (error) {
      if (stop.aborted || error instanceof DamageError) {
        logger.warn("stopped publish because server is stopped", { ...fields, error });
        return false;
      }
      logger.warn("failed to publish local member to cluster through raft", { ...fields, error });
      await clock.sleep(PUBLISH_RETRY_MS, stop).catch(() => {});
    }
  }
}

// Publishes the name and client URLs of this member to the cluster.

import { hexId } from "../lib/bytes.ts";
import type { Clock } from "../lib/clock.ts";
import { failpoint } from "../lib/failpoint.ts";
import { goDuration } from "../lib/go-format.ts";
import type { Logger } from "../lib/log.ts";
import { attributesToJson, type Cluster } from "../membership/index.ts";
import type { LocalMember } from "./api-types.ts";
import { attributesPath } from "./apply/v2-request.ts";
import { PUBLISH_RETRY_MS } from "./limits.ts";
import type { Proposals } from "./proposals.ts";
import type { IndexWaiters } from "./waiters.ts";
import { requestTimeoutMs, type Config } from "../config/index.ts";

/** Repeats until it succeeds; resolves with false if `stop` is aborted first. */
export async function publishMember(
  options: {
    readonly applied: IndexWaiters;
    readonly clock: Clock;
    readonly cluster: Pick<Cluster, "isActingAs36" | "localMember">;
    readonly logger: Logger;
    readonly member: LocalMember;
    readonly proposals: Pick<Proposals, "putRecord" | "putV2">;
    readonly config: Config;
  },
  stop: AbortSignal,
): Promise<boolean> {
  const { applied, clock, cluster, config, logger, member, proposals } = options;
  const clientUrls = [...config.advertiseClientUrls];
  const memberAttributes = { name: member.name, clientUrls };
  const path = attributesPath(hexId(member.id));
  const fields = {
    "local-member-id": hexId(member.id),
    "local-member-attributes": `{Name:${member.name} ClientURLs:[${clientUrls.join(" ")}]}`,
    "request-path": path,
    "cluster-id": hexId(member.clusterId),
    "publish-timeout": goDuration(requestTimeoutMs(config)),
  };
  failpoint("beforePublishing");
  for (;;) {
    try {
      // A new member knows the cluster version, and so the request to use, once it has applied the entry that added it.
      while (!cluster.localMember())
        await applied.waitAtMost(applied.reached + 1, requestTimeoutMs(config), clock, stop);
      if (cluster.isActingAs36)
        await proposals.putRecord({ clusterMemberAttrSet: { memberId: member.id, memberAttributes } });
      else await proposals.putV2(path, attributesToJson(memberAttributes));
      logger.info("published local member to cluster through raft", fields);
      return true;
    } catch (error) {
      if (stop.aborted) {
        logger.warn("stopped publish because server is stopped", { ...fields, error });
        return false;
      }
      logger.warn("failed to publish local member to cluster through raft", { ...fields, error });
      await clock.sleep(PUBLISH_RETRY_MS, stop).catch(() => {});
    }
  }
}

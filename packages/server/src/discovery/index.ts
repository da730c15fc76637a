/** Finds the initial cluster of a new member without `--initial-cluster`: in DNS, or in another etcd cluster. */
import type { Config } from "../config/index.ts";
import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/log.ts";
import { type Discovered, discoverCluster, type Names, systemNames } from "./dns.ts";

export { type Discovered, type Names, systemNames };

interface DiscoveryDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly names?: Names | undefined;
}

/** Returns the configuration with the discovered cluster, or unchanged if no discovery is configured. */
export async function discover(
  config: Config,
  { clock, logger, names = systemNames }: DiscoveryDeps,
): Promise<Discovered> {
  if (config.discoverySrv !== "") return discoverCluster(config, names, logger);
  if (config.discoveryService.endpoints.length === 0) return { config, peerServerName: "" };
  // Loaded only here, because the client library slows down the start.
  const { joinThroughService } = await import("./service.ts");
  return { config: await joinThroughService(config, clock, logger), peerServerName: "" };
}

/**
 * v3 discovery: the members of a new cluster register in another etcd cluster, below `/_etcd/registry/<token>/`. The
 * operator puts their number at `_config/size`, and each member puts `name=url` at `members/<ID>`. The first ones to
 * register form the cluster.
 */
import path from "node:path";
import { type Client, connect, type ConnectOptions, RpcError } from "@etcd-ts/client";
import type { Config } from "../config/index.ts";
import { hexId, utf8Text } from "../lib/bytes.ts";
import type { Clock } from "../lib/clock.ts";
import { parseInitialCluster } from "../lib/listen-url.ts";
import type { Logger } from "../lib/log.ts";
import { computeMemberId } from "../membership/index.ts";
import { readClientTls } from "../rpc/index.ts";

/** Pause before reading the registry again while members are missing. */
const POLL_MS = 500;
/** Pause after a failed request. */
const RETRY_MS = 2000;

interface Registry {
  readonly size: number;
  /** Key -> `name=url`, in the order of registration; at most `size` of them. */
  readonly members: ReadonlyMap<string, string>;
}

const refusal = (reason: string) => new Error(`failed to join discovery cluster (discovery: ${reason})`);

/** Registers this member and waits for the others. Keeps trying while the service is unreachable. */
export async function joinThroughService(config: Config, clock: Clock, logger: Logger): Promise<Config> {
  const { token, requestTimeoutMs: timeoutMs } = config.discoveryService;
  if (!config.isNewCluster) throw refusal("--initial-cluster-state must be new");
  const prefix = path.posix.join("/_etcd/registry", token, "/");
  const key = `${prefix}members/${hexId(computeMemberId(config.advertisePeerUrls, { token }))}`;
  const value = config.advertisePeerUrls.map((url) => `${config.name}=${url}`).join(",");
  await using client = await connect(connectOptions(config));
  let loggedCount = 0;
  for (;;) {
    try {
      const { size, members } = await readRegistry(client, prefix, timeoutMs);
      const isFull = members.size === size;
      if (isFull && !members.has(key)) throw refusal("cluster is full");
      if (members.get(key) !== value) await client.kv.put(key, value, { timeoutMs });
      else if (isFull)
        return withCluster(config, Array.from(members.values(), (text) => text.trim()).join(","), logger);
      else if (members.size !== loggedCount) {
        logger.info("waiting for peers from discovery service", { clusterSize: size, "found-peers": members.size });
        loggedCount = members.size;
      }
      await clock.sleep(POLL_MS);
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      logger.warn("retry connecting to discovery service", { error });
      await clock.sleep(RETRY_MS);
    }
  }
}

function connectOptions({ discoveryService: service }: Config): ConnectOptions {
  const { endpoints, client, tls, skipVerify } = service;
  const isSecure = !service.allowsPlainText || skipVerify || Object.values(tls).some((file) => file !== "");
  return { ...client, endpoints, tls: isSecure ? { ...readClientTls(tls), skipVerify } : undefined };
}

async function readRegistry(client: Client, prefix: string, timeoutMs: number): Promise<Registry> {
  const stored = await client.get(`${prefix}_config/size`, { timeoutMs });
  if (!stored) throw refusal("size key not found");
  const text = utf8Text(stored.value);
  const size = /^\+?\d+$/.test(text) ? Number(text) : 0;
  if (size === 0) throw refusal("size key is bad");
  const { kvs } = await client.kv.get(`${prefix}members`, { prefix: true, timeoutMs });
  const members = kvs
    .toSorted((a, b) => a.createRevision - b.createRevision)
    .map(({ key, value }) => [utf8Text(key), utf8Text(value)] as const)
    // etcd skips such entries too, and all members must choose the same ones.
    .filter(([, value]) => value.includes("="));
  return { size, members: new Map(members.slice(0, size)) };
}

function withCluster(config: Config, text: string, logger: Logger): Config {
  try {
    const initialCluster = parseInitialCluster(text);
    logger.info("discovery joined cluster successfully", { cluster: text });
    return { ...config, initialCluster, initialClusterText: text, initialClusterToken: config.discoveryService.token };
  } catch {
    throw refusal("invalid peer URL");
  }
}

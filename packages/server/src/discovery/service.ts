/**
 * v3 discovery: the members of a new cluster register in another etcd cluster, below `/_etcd/registry/<token>/`. The
 * operator puts the cluster size at `_config/size`, and each member puts `name=url` at `members/<ID>`. The first ones
 * to register form the cluster.
 */
import path from "node:path";
import { type Client, connect, type ConnectOptions, RpcError } from "@etcd-ts/client";
import type { Config } from "../config/index.ts";
import { hexId, utf8Text } from "../lib/bytes.ts";
import type { Clock } from "../lib/clock.ts";
import { parseInitialCluster } from "../lib/net/listen-url.ts";
import type { Logger } from "../lib/log.ts";
import { computeMemberId } from "../membership/index.ts";
import { readClientTls } from "../rpc/index.ts";

/** Pause after a failed request. */
const RETRY_MS = 2000;

interface Registry {
  readonly size: number;
  readonly revision: number;
  /** Key -> `name=url`, in the order of registration; at most `size` of them. */
  readonly members: Map<string, string>;
}

const joinError = (reason: string) => new Error(`failed to join discovery cluster (discovery: ${reason})`);

/** Registers this member and waits for the others. Retries failed requests, but not a failed login. */
export async function joinThroughService(config: Config, clock: Clock, logger: Logger): Promise<Config> {
  const { token, requestTimeoutMs: timeoutMs } = config.discoveryService;
  if (!config.isNewCluster) throw joinError("--initial-cluster-state must be new");
  const prefix = path.posix.join("/_etcd/registry", token, "/");
  const key = `${prefix}members/${hexId(computeMemberId(config.advertisePeerUrls, { token }))}`;
  const value = config.advertisePeerUrls.map((url) => `${config.name}=${url}`).join(",");
  await using client = await connect(connectOptions(config)).catch((error: Error) => {
    throw joinError(error.message);
  });
  const read = async () => {
    const registry = await retrying(() => readRegistry(client, prefix, timeoutMs), clock, logger);
    if (isFull(registry) && !registry.members.has(key)) throw joinError("cluster is full");
    return registry;
  };
  // Check first, so that a member does not register in a full cluster.
  await read();
  await retrying(() => client.kv.put(key, value, { timeoutMs }), clock, logger);
  const registry = await read();
  const { size, members, revision } = registry;
  if (!isFull(registry)) {
    logger.info("waiting for peers from discovery service", { clusterSize: size, "found-peers": members.size });
    // Later deletions and changes of the size are ignored, so that all waiting members arrive at the same cluster.
    for await (const { entry } of client.watchAll(`${prefix}members`, { startRevision: revision + 1 })) {
      if (entry) addMember(registry, { key: entry.keyBytes, value: entry.value });
      if (isFull(registry)) break;
    }
  }
  return withCluster(config, [...members.values()].join(","), logger);
}

const isFull = ({ members, size }: Registry): boolean => members.size === size;

/** Adds a member. Like etcd, skips malformed and duplicate entries, and those beyond the cluster size. */
function addMember(registry: Registry, entry: { readonly key: Uint8Array; readonly value: Uint8Array }): void {
  const key = utf8Text(entry.key).trim();
  const value = utf8Text(entry.value).trim();
  if (value.includes("=") && !registry.members.has(key) && !isFull(registry)) registry.members.set(key, value);
}

async function retrying<T>(request: () => Promise<T>, clock: Clock, logger: Logger): Promise<T> {
  for (;;) {
    try {
      return await request();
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
  if (!stored) throw joinError("size key not found");
  const text = utf8Text(stored.value);
  const size = /^\+?\d+$/.test(text) ? Number(text) : 0;
  if (size === 0) throw joinError("size key is bad");
  const { header, kvs } = await client.kv.get(`${prefix}members`, { prefix: true, timeoutMs });
  const registry: Registry = { size, revision: header?.revision ?? 0, members: new Map() };
  for (const entry of kvs.toSorted((a, b) => a.createRevision - b.createRevision)) addMember(registry, entry);
  return registry;
}

function withCluster(config: Config, text: string, logger: Logger): Config {
  try {
    const initialCluster = parseInitialCluster(text);
    logger.info("discovery joined cluster successfully", { cluster: text });
    return { ...config, initialCluster, initialClusterText: text, initialClusterToken: config.discoveryService.token };
  } catch {
    throw joinError("invalid peer URL");
  }
}

import { type BoundListeners, bindListeners } from "./api/index.ts";
import { type Config, requestTimeoutMs } from "./config/index.ts";
import { type Discovered, discover } from "./discovery/index.ts";
import { type HttpTransport, whileStarting } from "./transport/index.ts";
import { hexId } from "./lib/bytes.ts";
import { yieldToEventLoop } from "./lib/wait.ts";
import type { Tracing } from "./tracing.ts";
import { dataDirPaths, walExists } from "./storage/index.ts";
import { configFields, urlFields } from "./boot/log-fields.ts";
import { startMember, withoutOneTimeSettings } from "./boot/member.ts";
import type { BootDeps, MemberDeps, RunningEtcd } from "./boot/types.ts";

export { startMember };
export type { BootDeps, RunningEtcd, RunningMember } from "./boot/types.ts";

const LOG_GONE =
  "the write-ahead log has disappeared while the member ran, so it cannot repair its database: " +
  'check the disk of the data directory, or run "etcdctl member replace"';

/**
 * Starts a member with its ports. Resolves when clients are served. If the start fails, closes everything and rejects.
 */
export async function startEtcd(given: Config, deps: BootDeps): Promise<RunningEtcd> {
  const { clock, random, logger, onFatal } = deps;
  // Without a log, the flags of the first start would found or join a cluster again.
  if (deps.knownDamage && !(await hasWal(given))) throw new Error(LOG_GONE);
  const tracing = await openTracing(given, deps);
  let ports: BoundListeners;
  try {
    ports = await bindListeners(given, { clock, random, logger, onFatal, around: tracing?.around });
  } catch (error) {
    await tracing?.stop();
    throw error;
  }
  if (tracing) logger.info("distributed tracing setup enabled");
  try {
    const { config, peerServerName } = await discoverIfNew(given, deps);
    logger.info("starting an etcd server", await configFields(withoutOneTimeSettings(config, deps)));
    // Connections that were opened during the start or a repair must reach the member afterwards.
    let peerHandler: HttpTransport["handler"];
    const servePeers = (handler: HttpTransport["handler"]): Promise<void> => {
      peerHandler = handler;
      return ports.servePeerHttp((...exchange) => peerHandler(...exchange));
    };
    const started = Promise.withResolvers<HttpTransport["handler"]>();
    const isFounding = config.isNewCluster && config.initialCluster.size > 1 && !(await hasWal(config));
    if (isFounding) await servePeers(whileStarting(started.promise));
    const onRepair: MemberDeps["onRepair"] = (status) => void ports.serveRepair(status).catch(onFatal);
    const memberDeps: MemberDeps = { ...deps, peerTls: ports.peerDialler(peerServerName), servePeers, onRepair };
    const member = await startMember(config, memberDeps);
    peerHandler = member.peerHandler;
    const { server } = member;
    // The member refuses the streams of its peers until it has applied their addition, which takes one turn.
    void yieldToEventLoop().then(() => started.resolve(member.peerHandler));
    try {
      logger.info("now serving peer/client/metrics", {
        "local-member-id": hexId(server.member.id),
        ...urlFields(config),
      });
      await ports.servePeers(server, member.peerHandler);
      await member.ready;
      ports.metrics.addFamilies(() => member.metrics.families());
      await ports.serveClients(server);
    } catch (error) {
      await member.stop();
      // If the member has stopped by itself, report its reason.
      throw (await server.stopped) ?? error;
    }
    const stop = async () => {
      const fields = {
        name: config.name,
        "data-dir": config.dataDir,
        "advertise-peer-urls": config.advertisePeerUrls,
        "advertise-client-urls": config.advertiseClientUrls,
      };
      logger.info("closing etcd server", fields);
      await ports.stopClients(requestTimeoutMs(config));
      await member.stop();
      ports.close();
      await tracing?.stop();
      logger.info("closed etcd server", fields);
    };
    let stopping: Promise<void> | undefined;
    return { server, stop: () => (stopping ??= stop()) };
  } catch (error) {
    ports.close();
    await tracing?.stop();
    throw error;
  }
}

const hasWal = ({ dataDir, walDir }: Config): Promise<boolean> => walExists(dataDirPaths(dataDir, walDir).walDir);

/** Returns the configuration with the initial cluster from discovery, if that is configured. */
async function discoverIfNew(config: Config, deps: BootDeps): Promise<Discovered> {
  // A member that has a WAL already knows its cluster and needs no discovery.
  if (await hasWal(config)) return { config, peerServerName: "" };
  return discover(config, deps);
}

/** Starts tracing if it is enabled; only then is OpenTelemetry loaded. */
async function openTracing(config: Config, { clock, logger }: BootDeps): Promise<Tracing | undefined> {
  if (!config.tracing.isEnabled) return undefined;
  const { startTracing } = await import("./tracing.ts");
  return startTracing(config.tracing, clock, logger);
}

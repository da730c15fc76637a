/**
 * Creates the modules of a member and connects them. Startup and shutdown run in this order:
 *
 *   start   ports bound -> data dir locked -> database checked -> backend -> members, log -> lessor, store
 *           -> raft loop -> peers served -> name published through raft -> clients served
 *   stop    clients (with a grace period) -> leadership transferred -> raft loop, apply, jobs -> store -> WAL
 *           -> backend -> lock -> ports
 */
import os from "node:os";
import { EtcdError } from "@etcd-ts/client/wire";
import { type BoundListeners, bindListeners } from "./api/index.ts";
import { Auth } from "./auth/index.ts";
import { type Config, electionTimeoutMs, minLeaseTtlSeconds, requestTimeoutMs } from "./config/index.ts";
import { defaultServerConfig, EmbeddedServer, type ServerConfig } from "./deprecated.ts";
import { type Discovered, discover, type Names, systemNames } from "./discovery/index.ts";
import {
  ReceivedDatabases,
  bootstrap,
  checkDatabase,
  checkInitially,
  mapBytesFor,
  MemberDisk,
  MemberRemovedError,
  RAFT_INFLIGHT_MAX,
  RAFT_MESSAGE_BYTES_MAX,
  repairMetrics,
  serverGauges,
  serverMetrics,
} from "./etcdserver/index.ts";
import type { Clock } from "./lib/clock.ts";
import type { DamageError } from "./lib/damage.ts";
import { goDuration, humanBytes } from "./lib/go-format.ts";
import type { LogFields, Logger } from "./lib/log.ts";
import { watchLoop } from "./lib/scheduling/loop-watch.ts";
import { Pace } from "./lib/scheduling/pace.ts";
import type { Random } from "./lib/random.ts";
import { ETCD_VERSION, OWN_VERSION } from "./lib/version.ts";
import { Lessor } from "./lease/index.ts";
import { HttpTransport, PeerClient, type PeerTls, transportMetrics } from "./transport/index.ts";
import { Registry } from "./lib/metrics.ts";
import { hexId } from "./lib/bytes.ts";
import { Cluster, releaseOf, storedMembers } from "./membership/index.ts";
import { MvccStore, storeFamilies } from "./mvcc/index.ts";
import { RawNode } from "./raft/index.ts";
import type { Tracing } from "./tracing.ts";
import {
  type Backend,
  type BackendOptions,
  backendMetrics,
  type DataDirPaths,
  dataDirPaths,
  exportBolt,
  importBolt,
  indexOfDatabase,
  lockDataDir,
  openBackend,
  prepareDataDir,
  prepareMemberFiles,
  retireBoltFile,
  type SnapStore,
  snapMetrics,
  systemFiles,
  walExists,
  walMetrics,
  writeMigrationNote,
} from "./storage/index.ts";

export interface BootDeps {
  readonly logger: Logger;
  readonly clock: Clock;
  readonly random: Random;
  /** Called when memory can no longer be trusted or the disk fails: the process must end. */
  readonly onFatal: (error: unknown) => void;
  /**
   * TLS settings for dialling other members at `https` or `unixs` URLs. Default: the certificate authorities that Node
   * trusts.
   */
  readonly peerTls?: PeerTls | undefined;
  /** Replaces the system's resolver. */
  readonly names?: Names | undefined;
  /** Damage for which the member has stopped in this process; the start repairs it even if its check finds none. */
  readonly knownDamage?: DamageError | undefined;
  /** Serves the peer ports during a repair, before there is a server. */
  readonly servePeers?: ((handler: HttpTransport["handler"]) => Promise<void>) | undefined;
  /** Lets tests run without worker threads. */
  readonly backendCommits?: BackendOptions["commits"];
}

export interface RunningEtcd {
  readonly server: EmbeddedServer;
  /** Resolves when everything is closed. */
  stop(): Promise<void>;
}

export interface RunningMember extends RunningEtcd {
  /** Resolves when clients may be served. */
  readonly ready: Promise<void>;
  readonly metrics: Registry;
  /** Handles the requests of other members. */
  readonly peerHandler: HttpTransport["handler"];
}

const RECOMMENDED_REQUEST_BYTES_MAX = 10 * 1024 * 1024;

/** Number of repairs in this process, by data directory. */
const repairs = new Map<string, number>();

/** Starts a member without ports, for tests and for embedding with another transport. */
export async function startMember(given: Config | ServerConfig, deps: BootDeps): Promise<RunningMember> {
  const config: Config = { ...defaultServerConfig(given.dataDir), ...given };
  const { logger, clock, random } = deps;
  if (config.maxRequestBytes > RECOMMENDED_REQUEST_BYTES_MAX) {
    logger.warn("exceeded recommended request limit", {
      "max-request-bytes": config.maxRequestBytes,
      "max-request-size": humanBytes(config.maxRequestBytes),
      "recommended-request-bytes": RECOMMENDED_REQUEST_BYTES_MAX,
      "recommended-request-size": humanBytes(RECOMMENDED_REQUEST_BYTES_MAX),
    });
  }
  const isInline = deps.backendCommits === "inline";
  const metrics = new Registry();
  const pace = new Pace(clock);
  const dialTimeoutMs = 1000 + electionTimeoutMs(config);
  const closers: (() => Promise<void> | void)[] = [];
  // Until the server exists, a disk error is only logged; the next step of the startup then fails as well.
  let fail = (error: unknown): void => logger.error("failed to start", { error });
  /** Closes everything even if some of it fails, and logs the first error at the end. */
  const closeAll = async () => {
    let firstError: unknown;
    for (const close of closers.splice(0).reverse()) {
      try {
        await close();
      } catch (error) {
        firstError ??= error;
      }
    }
    if (firstError !== undefined) logger.warn("failed to close the member cleanly", { error: firstError });
  };
  try {
    const paths = dataDirPaths(config.dataDir, config.walDir);
    await prepareDataDir(paths, logger, config.unsafeNoFsync);
    const lock = await lockDataDir(paths);
    closers.push(() => lock.release());
    const { isRestored } = await prepareMemberFiles(paths);
    await importBoltFileOnce(paths, logger);
    const links = {
      clock,
      logger,
      tls: deps.peerTls,
      localAddress: config.peerLocalAddress,
      dialTimeoutMs,
      readTimeoutMs: config.raftReadTimeoutMs,
      writeTimeoutMs: config.raftWriteTimeoutMs,
    };
    const peers = new PeerClient({
      tls: deps.peerTls,
      localAddress: config.peerLocalAddress,
      timeoutMs: dialTimeoutMs,
    });
    const checked = await checkDatabase({
      env: { clock, config, logger },
      random,
      paths,
      knownDamage: deps.knownDamage,
      peers: {
        remote: peers,
        connect: async ({ memberId, clusterId, sink, received }) => {
          const serverVersion = new Cluster({ logger, emulatedVersion: config.emulatedVersion }).serverVersion();
          const transport = new HttpTransport({
            ...links,
            identity: { memberId, clusterId, serverVersion, peerUrls: config.advertisePeerUrls },
            sink,
            openSnapshot: () => Promise.reject(new Error("the database is being repaired")),
            saveDatabase: (source, index) => received.save(source, index),
          });
          await deps.servePeers?.(transport.handler);
          return transport;
        },
      },
    });
    if (checked.isRepaired) repairs.set(paths.dataDir, (repairs.get(paths.dataDir) ?? 0) + 1);
    let { damage } = checked;
    let reportDamage = (found: DamageError): void => {
      damage ??= found;
    };
    const openedAtMs = clock.monotonicMs();
    const backend = await openBackend({
      path: paths.backendFile,
      clock,
      logger,
      onFatal: (error) => fail(error),
      onDamage: (found) => reportDamage(found),
      discardsIndex: checked.discardsIndex,
      mapSizeBytes: mapBytesFor(config.quotaBackendBytes),
      unsafeNoFsync: config.unsafeNoFsync,
      batchIntervalMs: config.backendBatchIntervalMs,
      batchOperationsMax: config.backendBatchLimit,
      commits: deps.backendCommits,
      observer: backendMetrics(metrics),
    });
    closers.push(() => backend.close());
    logger.info("opened backend db", { path: paths.backendFile, took: goDuration(clock.monotonicMs() - openedAtMs) });
    await writeMigrationNote({ snapDir: paths.snapDir, walDir: config.walDir }, logger);
    if (!damage) await defragmentIfWorthwhile(backend, config.bootstrapDefragThresholdMegabytes, logger);

    const booted = await bootstrap({
      clock,
      config,
      logger,
      backend,
      walDir: paths.walDir,
      snapDir: paths.snapDir,
      walOptions: { clock, logger, unsafeNoFsync: config.unsafeNoFsync, observer: walMetrics(metrics) },
      snapObserver: snapMetrics(metrics),
      earlierEntries: checked.earlierEntries,
      adoptDatabase: async (snaps, snapshotIndex) => {
        await checkBackendIsCurrent(paths, snaps, snapshotIndex);
        await backend.replaceWith(await new ReceivedDatabases(snaps, isInline).take(snapshotIndex));
      },
      discover: async () => (await discover(config, deps)).config,
      remote: peers,
      resolveHost: (deps.names ?? systemNames).resolveHost,
    });
    closers.push(() => booted.wal.close());
    const { cluster, storage } = booted;
    await retireBoltFile(paths, storage.lastIndex(), logger);
    const received = new ReceivedDatabases(booted.snaps, isInline);

    const lessor = new Lessor(backend, {
      clock,
      minTtlSeconds: minLeaseTtlSeconds(config),
      expiredRetryMs: requestTimeoutMs(config),
      checkpoints: config.leaseCheckpoint,
      persistsCheckpoints: () => config.leaseCheckpointPersist || releaseOf(cluster.version()).persistsCheckpoints,
    });
    const store = await MvccStore.open({
      backend,
      leases: lessor,
      clock,
      logger,
      onFatal: (error) => fail(error),
      limits: {
        compactionBatchRows: config.compactionBatchLimit,
        compactionPauseMs: config.compactionSleepIntervalMs,
      },
      nextTurn: () => pace.nextTurn(),
      pauseIfBusy: () => pace.pauseIfBusy(),
    });
    closers.push(() => store.close());
    if (config.initialCorruptCheck && !booted.isNew) {
      try {
        await checkInitially({
          clock,
          logger,
          memberId: cluster.localId,
          requestTimeoutMs: requestTimeoutMs(config),
          hashKv: (revision, signal) => store.hashKv(revision, { signal }),
          members: () => storedMembers(backend),
          peerHashKv: (url, revision, signal) => peers.hashKv(url, revision, hexId(cluster.id), signal),
        });
      } catch (error) {
        logger.error("checkInitialHashKV failed", { error });
        throw error;
      }
    }
    const node = new RawNode({
      id: cluster.localId,
      electionTicks: config.electionTicks,
      heartbeatTicks: 1,
      storage,
      applied: booted.snapshotIndex,
      asyncStorageWrites: true,
      messageBytesMax: RAFT_MESSAGE_BYTES_MAX,
      inflightMessagesMax: RAFT_INFLIGHT_MAX,
      checkQuorum: true,
      checkQuorumEachTick: true,
      preVote: config.preVote,
      logger: logger.named?.("raft") ?? logger,
      random,
    });
    const transport = new HttpTransport({
      identity: {
        memberId: cluster.localId,
        clusterId: cluster.id,
        serverVersion: cluster.serverVersion(),
        peerUrls: config.advertisePeerUrls,
      },
      sink: {
        process: (message, channel) => server.process(message, channel),
        reportUnreachable: (id) => server.reportUnreachable(id),
        reportSnapshot: (id, ok) => server.reportSnapshot(id, ok),
        isRemoved: (id) => cluster.isRemoved(id),
        heartbeatSent: (id) => server.heartbeatSent(id),
        onRemoved: () => server.abort(new MemberRemovedError()),
      },
      ...links,
      observer: transportMetrics(metrics, cluster.localId),
      openSnapshot: (message) => server.openRaftSnapshot(message),
      saveDatabase: (source, index) => received.save(source, index),
    });
    const auth = await Auth.open({
      backend,
      leases: store,
      tokenSpec: config.authToken,
      tokenTtlSeconds: config.authTokenTtlSeconds,
      bcryptCost: config.bcryptCost,
      usesCertificates: config.clientCertAuth,
      waitForIndex: (index, signal) => server.waitUntilApplied(index, signal),
      clock,
      random,
      logger,
      passwordThreads: deps.backendCommits,
    });
    closers.push(() => auth.stop());
    const observer = {
      ...serverMetrics(metrics, cluster, config),
      ...repairMetrics(metrics, () => server.damage.found !== undefined, repairs.get(paths.dataDir) ?? 0),
      proposed: () => pace.recordRequest(),
    };
    const server: EmbeddedServer = new EmbeddedServer({
      env: { clock, logger, config, observer },
      state: { backend, store, lessor, auth, cluster },
      raft: { node, storage, disk: new MemberDisk(booted.wal, booted.snaps, config) },
      start: booted,
      exportImage: (options) => exportBolt(backend, { ...options, isInline }),
      received,
      transport,
    });
    transport.serve({
      members: () => cluster.members(),
      versionReport: () => cluster.versionReport(),
      isDowngradeEnabled: async (signal) => {
        await server.reads.linearizable({ signal });
        return cluster.downgradeInfo().enabled;
      },
      hashKv: (revision, signal) => store.hashKv(revision, { signal }),
      promoteMember: (id, signal, token) => server.members.promoteForPeer(id, { signal, token }),
      renewLease: async (id, signal) => {
        const ttl = await server.primaryLessor.renewAsLeader(id, { signal });
        if (ttl === undefined) throw new EtcdError("NotPrimaryLessor");
        if (ttl === 0) throw new EtcdError("LeaseNotFound");
        return ttl;
      },
      leaseTimeToLive: (request, signal) => server.primaryLessor.timeToLiveAsLeader(request, { signal }),
    });
    for (const { id, peerUrls } of booted.remotes) transport.addRemote(id, peerUrls);
    const watching = new AbortController();
    void watchLoop(clock, logger, metrics, watching.signal);
    closers.push(() => watching.abort());
    metrics.collect(() => [...serverGauges(server), ...storeFamilies(store)]);
    fail = (error) => server.abort(error);
    reportDamage = (found) => server.reportDamage(found);
    if (damage) reportDamage(damage);
    server.start();
    closers.push(() => server.stop());
    const ready = isRestored ? server.ready.then(() => backend.flush()) : server.ready;
    // An embedder may wait for server.ready instead.
    ready.catch(() => {});
    return { server, ready, metrics, peerHandler: transport.handler, stop: closeAll };
  } catch (error) {
    await closeAll();
    throw error;
  }
}

/**
 * Starts a member with its ports. Resolves when clients are served. If the start fails, closes everything and rejects.
 */
export async function startEtcd(given: Config, deps: BootDeps): Promise<RunningEtcd> {
  const { clock, random, logger, onFatal } = deps;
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
    logger.info("starting an etcd server", await configFields(config));
    // Connections that were opened during a repair must reach the member afterwards.
    let peerHandler: HttpTransport["handler"];
    const servePeers = (handler: HttpTransport["handler"]): Promise<void> => {
      peerHandler = handler;
      return ports.servePeerHttp((...exchange) => peerHandler(...exchange));
    };
    const member = await startMember(config, { ...deps, peerTls: ports.peerDialler(peerServerName), servePeers });
    peerHandler = member.peerHandler;
    const { server } = member;
    ports.metrics.addFamilies(() => member.metrics.families());
    try {
      logger.info("now serving peer/client/metrics", {
        "local-member-id": hexId(server.member.id),
        ...urlFields(config),
      });
      await ports.servePeers(server, member.peerHandler);
      await member.ready;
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

/** Returns the configuration with the initial cluster from discovery, if that is configured. */
async function discoverIfNew(config: Config, deps: BootDeps): Promise<Discovered> {
  const { walDir } = dataDirPaths(config.dataDir, config.walDir);
  // A member that has a WAL already knows its cluster and needs no discovery.
  if (await walExists(walDir)) return { config, peerServerName: "" };
  return discover(config, deps);
}

/** Starts tracing if it is enabled; only then is OpenTelemetry loaded. */
async function openTracing(config: Config, { clock, logger }: BootDeps): Promise<Tracing | undefined> {
  if (!config.tracing.isEnabled) return undefined;
  const { startTracing } = await import("./tracing.ts");
  return startTracing(config.tracing, clock, logger);
}

/** Implements `--experimental-bootstrap-defrag-threshold-megabytes`. */
async function defragmentIfWorthwhile(backend: Backend, thresholdMegabytes: number, logger: Logger): Promise<void> {
  if (thresholdMegabytes === 0) return;
  const size = backend.sizeBytes();
  const sizeInUse = backend.sizeInUseBytes();
  const threshold = thresholdMegabytes * 1024 * 1024;
  if (size - sizeInUse < threshold) {
    logger.info("Skipping defragmentation", {
      "current-db-size-bytes": size,
      "current-db-size": humanBytes(size),
      "current-db-size-in-use-bytes": sizeInUse,
      "current-db-size-in-use": humanBytes(sizeInUse),
      "experimental-bootstrap-defrag-threshold-bytes": threshold,
      "experimental-bootstrap-defrag-threshold": humanBytes(threshold),
    });
    return;
  }
  await backend.defragment();
}

function urlFields(config: Config): LogFields {
  return {
    "initial-advertise-peer-urls": config.advertisePeerUrls,
    "listen-peer-urls": config.listenPeerUrls,
    "advertise-client-urls": config.advertiseClientUrls,
    "listen-client-urls": config.listenClientUrls,
    "listen-metrics-urls": config.listenMetricsUrls,
  };
}

/** Returns the effective configuration, with the field names of etcd's log. */
async function configFields(config: Config): Promise<LogFields> {
  const { memberDir, walDir } = dataDirPaths(config.dataDir, config.walDir);
  const interval = config.autoCompactionMode === "periodic" ? goDuration(config.autoCompactionRetention) : "";
  return {
    "etcd-version": ETCD_VERSION,
    "git-sha": `etcd-ts-${OWN_VERSION}`,
    "go-version": `node${process.versions.node}`,
    "go-os": process.platform,
    "go-arch": process.arch === "x64" ? "amd64" : process.arch,
    "max-cpu-set": os.availableParallelism(),
    "max-cpu-available": os.cpus().length,
    "member-initialized": await walExists(walDir),
    name: config.name,
    "data-dir": config.dataDir,
    "wal-dir": config.walDir ?? "",
    "wal-dir-dedicated": config.walDir ?? "",
    "member-dir": memberDir,
    "force-new-cluster": config.forceNewCluster,
    "heartbeat-interval": goDuration(config.tickMs),
    "election-timeout": goDuration(electionTimeoutMs(config)),
    "initial-election-tick-advance": config.initialElectionTickAdvance,
    "snapshot-count": config.snapshotCount,
    "max-wals": config.maxWalFiles,
    "max-snapshots": config.maxSnapshotFiles,
    "snapshot-catchup-entries": config.snapshotCatchupEntries,
    ...urlFields(config),
    cors: config.cors,
    "host-whitelist": config.hostWhitelist,
    "initial-cluster": config.initialClusterText,
    "initial-cluster-state": config.isNewCluster ? "new" : "existing",
    "initial-cluster-token": config.initialClusterToken,
    "quota-backend-bytes": config.quotaBackendBytes,
    "max-request-bytes": config.maxRequestBytes,
    "max-concurrent-streams": config.maxConcurrentStreams,
    "pre-vote": config.preVote,
    "initial-corrupt-check": config.initialCorruptCheck,
    "corrupt-check-time-interval": goDuration(config.corruptCheckIntervalMs),
    "compact-check-time-enabled": config.compactHashCheck,
    "compact-check-time-interval": goDuration(config.compactHashCheckIntervalMs),
    "auto-compaction-mode": config.autoCompactionMode,
    "auto-compaction-retention": interval || String(config.autoCompactionRetention),
    "auto-compaction-interval": interval,
    "discovery-url": config.discoveryUrl,
    "discovery-proxy": "",
    "downgrade-check-interval": goDuration(config.downgradeCheckIntervalMs),
  };
}

/**
 * Refuses to start if another etcd has used the data directory since our last run and truncated the log at a snapshot.
 * The writes that it acknowledged before that snapshot are then only in its bbolt file, not in our backend. The
 * operator must decide which of the two to keep.
 */
async function checkBackendIsCurrent(paths: DataDirPaths, snaps: SnapStore, snapshotIndex: number): Promise<void> {
  const { boltFile, backendFile } = paths;
  if ((await systemFiles.exists(snaps.databasePath(snapshotIndex))) || !(await systemFiles.exists(boltFile))) return;
  const index = indexOfDatabase(boltFile, "bbolt");
  if (index === undefined || index < snapshotIndex) return;
  throw new Error(
    `${boltFile} is at index ${index}, but ${backendFile} is behind the snapshot at index ${snapshotIndex}: ` +
      "another etcd has used this data dir since this member last ran; move the stale file away",
  );
}

/** Imports the database of a stopped etcd into a new backend, once. */
async function importBoltFileOnce(paths: DataDirPaths, logger: Logger): Promise<void> {
  const { boltFile, backendFile } = paths;
  if ((await systemFiles.exists(backendFile)) || !(await systemFiles.exists(boltFile))) return;
  const { rows, revision } = await importBolt({ boltPath: boltFile, backendPath: backendFile });
  logger.info("imported the database of another etcd", { path: boltFile, rows, revision });
}

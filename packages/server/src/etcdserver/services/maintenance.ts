// Requests of the Maintenance service, and snapshots for followers.
import {
  AlarmAction,
  type AlarmRequest,
  type AlarmResponse,
  AlarmType,
  type DefragmentResponse,
  EtcdError,
  type HashKVRequest,
  type HashKVResponse,
  type HashResponse,
  type MoveLeaderRequest,
  type MoveLeaderResponse,
  StatusResponse,
} from "@etcd-ts/client/wire";
import type { DiskRoom } from "../disk-room.ts";
import type { Timer } from "../../lib/clock.ts";
import { goDuration, humanBytes } from "../../lib/go-format.ts";
import { repeat } from "../../lib/scheduling/repeat.ts";
import { type BoltExport, type ExportOptions, readStorageVersion } from "../../storage/index.ts";
import type { RaftView, RequestContext, SnapshotStream } from "../api-types.ts";
import { alarmName } from "../apply/alarms.ts";
import { DefragTurn } from "../defrag/turn.ts";
import { DOWNLOAD_CHECK_MS, SNAPSHOT_BYTES_PER_SECOND, SNAPSHOT_WARNING_MS } from "../limits.ts";
import type { Damage } from "../repair/damage.ts";
import type { Access } from "../access.ts";
import type { Headers } from "../headers.ts";
import type { Leadership } from "../consensus/leadership.ts";
import type { Proposals } from "../consensus/proposals.ts";
import type { Environment } from "../environment.ts";
import type { StateMachine } from "../apply/state-machine.ts";

export interface MaintenanceDeps {
  readonly access: Access;
  readonly disk: DiskRoom;
  readonly headers: Headers;
  readonly leadership: Leadership;
  readonly proposals: Proposals;
  exportImage(options: ExportOptions): Promise<BoltExport>;
  readonly env: Pick<Environment, "clock" | "logger">;
  readonly state: Pick<StateMachine, "alarms" | "backend" | "cluster" | "quota" | "store">;
  raftView(): RaftView;
  readonly damage?: Pick<Damage, "text">;
}

export class Maintenance {
  readonly turn: DefragTurn;
  readonly #deps: MaintenanceDeps;

  constructor(deps: MaintenanceDeps) {
    this.#deps = deps;
    this.turn = new DefragTurn(deps.env.clock);
  }

  async alarm(request: AlarmRequest, ctx: RequestContext): Promise<AlarmResponse> {
    const { access, headers, proposals } = this.#deps;
    if (request.action === AlarmAction.Get) await access.requireUser(ctx);
    else await access.requireAdmin(ctx);
    // etcd's own members panic when applying an unknown action or alarm, so do not propose such a request.
    const isKnown = request.action >= 0 && request.action <= AlarmAction.Deactivate;
    if (!isKnown || request.alarm < 0 || request.alarm > AlarmType.Corrupt) {
      return { header: headers.now(), alarms: [] };
    }
    const response = proposals.responseOf<AlarmResponse>(await proposals.propose({ alarm: request }, ctx));
    if (request.action !== AlarmAction.Get || request.alarm === AlarmType.NoSpace || !this.#deps.damage?.text) {
      return response;
    }
    // Not raised through raft, where it would stop the healthy members too.
    const own = { memberId: this.#deps.state.cluster.localId, alarm: AlarmType.Corrupt };
    const isListed = response.alarms.some(({ memberId, alarm }) => memberId === own.memberId && alarm === own.alarm);
    return isListed ? response : { ...response, alarms: [...response.alarms, own] };
  }

  async status(ctx: RequestContext): Promise<StatusResponse> {
    const { access, headers, raftView } = this.#deps;
    const { alarms, backend, cluster, quota } = this.#deps.state;
    await access.requireUser(ctx);
    const raft = raftView();
    const errors: string[] = [];
    if (raft.leaderId === 0n) errors.push(new EtcdError("NoLeader").message);
    for (const { memberId, alarm } of alarms.get(AlarmType.None))
      errors.push(`memberID:${memberId} alarm:${alarmName(alarm)} `);
    const damage = this.#deps.damage?.text;
    if (damage !== undefined) errors.push(damage);
    return {
      ...StatusResponse.create(),
      header: headers.now(),
      version: cluster.serverVersion(),
      dbSize: backend.sizeBytes(),
      dbSizeInUse: backend.sizeInUseBytes(),
      leader: raft.leaderId,
      raftIndex: raft.committedIndex,
      raftAppliedIndex: raft.appliedIndex,
      raftTerm: raft.term,
      errors,
      isLearner: raft.isLearner,
      ...(cluster.release.hasStorageVersion && { storageVersion: cluster.storageVersion() }),
      ...(cluster.release.hasExtendedMaintenance && {
        dbSizeQuota: quota.limitBytes,
        downgradeInfo: cluster.downgradeInfo(),
      }),
    };
  }

  /** Checks the caller of Defragment, Hash, HashKV or Snapshot, whose refusals depend on the release. */
  #requireAdmin(ctx: RequestContext): Promise<void> {
    const { access, state } = this.#deps;
    return state.cluster.release.hasInternalAuthErrors
      ? access.requireAdminWithInternalErrors(ctx)
      : access.requireAdmin(ctx);
  }

  /** @param started called once the caller's rights have been checked */
  async defragment(ctx: RequestContext, started?: () => void): Promise<DefragmentResponse> {
    await this.#requireAdmin(ctx);
    started?.();
    await this.turn.run(() => this.#deps.state.backend.defragment());
    return { header: undefined };
  }

  async hash(ctx: RequestContext): Promise<HashResponse> {
    const { headers } = this.#deps;
    await this.#requireAdmin(ctx);
    const { hash, revision } = await this.#deps.state.store.hash(ctx);
    return { header: headers.at(revision), hash };
  }

  async hashKv(request: HashKVRequest, ctx: RequestContext): Promise<HashKVResponse> {
    const { headers } = this.#deps;
    const { cluster, store } = this.#deps.state;
    await this.#requireAdmin(ctx);
    const header = headers.now();
    const { hash, compactRevision, revision } = await store.hashKv(request.revision, ctx);
    return { header, hash, compactRevision, hashRevision: cluster.release.hasExtendedMaintenance ? revision : 0 };
  }

  /** Opens a snapshot for a client. `version` is its storage version, which is empty before 3.6. */
  async snapshot(ctx: RequestContext): Promise<SnapshotStream & { readonly version: string }> {
    const { backend } = this.#deps.state;
    await this.#requireAdmin(ctx);
    const version = readStorageVersion(backend) ?? "";
    return { ...(await this.openImage({ signal: ctx.signal, wantsHash: true })), version };
  }

  /** Opens an image of the backend; logs a warning if its reader is slow. */
  async openImage(options: ExportOptions): Promise<SnapshotStream & Pick<BoltExport, "applied">> {
    const { exportImage } = this.#deps;
    const { clock, logger } = this.#deps.env;
    const image = await exportImage({
      ...options,
      onDamage: (damage) => this.#deps.state.backend.reportDamage(damage),
    });
    const { applied, sizeBytes } = image;
    const startMs = clock.monotonicMs();
    const warningIntervalMs = Math.max(SNAPSHOT_WARNING_MS, (sizeBytes / SNAPSHOT_BYTES_PER_SECOND) * 1000);
    let timer: Timer;
    // A slow reader prevents pages of the backend from being reused.
    const scheduleWarning = () => {
      timer = clock.after(
        warningIntervalMs,
        () => {
          logger.warn("snapshotting taking too long to transfer", {
            taking: goDuration(clock.monotonicMs() - startMs),
            bytes: sizeBytes,
            size: humanBytes(sizeBytes),
          });
          scheduleWarning();
        },
        { unref: true },
      );
    };
    scheduleWarning();
    const closed = new AbortController();
    this.#endBeforeDiskIsFull(image, closed.signal);
    return {
      applied,
      totalBytes: sizeBytes,
      chunks: () => image.chunks(),
      sha256: () => image.sha256(),
      close: () => {
        timer.cancel();
        closed.abort();
        return image.close();
      },
    };
  }

  /** Ends a download that has cost more of a full disk than is left: it keeps old pages, or an old file, from reuse. */
  #endBeforeDiskIsFull(image: BoltExport, closed: AbortSignal): void {
    const { clock, logger } = this.#deps.env;
    const { disk } = this.#deps;
    const { backend } = this.#deps.state;
    const { fileBytes } = backend.fileSizes();
    let isEnded = false;
    repeat(clock, DOWNLOAD_CHECK_MS, closed, () => {
      const costBytes = Math.abs(backend.fileSizes().fileBytes - fileBytes);
      const isTooCostly = backend.usage.isWaitingForDisk || costBytes > disk.disks.database.freeBytes;
      if (isEnded || !isTooCostly || !disk.isShort) return;
      isEnded = true;
      logger.warn("ended a snapshot download, because the disk is nearly full");
      void image.close();
    });
  }

  async moveLeader(request: MoveLeaderRequest, ctx: RequestContext): Promise<MoveLeaderResponse> {
    const { access, leadership } = this.#deps;
    await access.requireAdmin(ctx);
    if (!leadership.isLocal) throw new EtcdError("NotLeader");
    await leadership.transfer(request.targetId, ctx.signal);
    return { header: undefined };
  }
}

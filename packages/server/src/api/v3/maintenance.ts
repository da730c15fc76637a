/** Maintenance service: the state of this member, and snapshots of its store. */
import { Maintenance, SnapshotResponse } from "@etcd-ts/client/wire";
import { concatBytes } from "../../lib/bytes.ts";
import { goDuration, humanBytes } from "../../lib/go-format.ts";
import { fieldHead } from "../../pb/varint.ts";
import { EncodedMessage, type ServiceRegistration, serve } from "../../rpc/index.ts";
import { type ApiDeps, callerOf } from "./context.ts";
import type { ServingState } from "./health.ts";

/** Size of a piece of a snapshot stream, as in etcd. Chunks of the image are multiples of it, except for the last. */
const SNAPSHOT_PIECE_BYTES = 32 * 1024;

/** Encodes a SnapshotResponse without copying the blob (field 3). */
function pieceOf(remainingBytes: number, version: string, blob: Uint8Array): EncodedMessage {
  const head = concatBytes(SnapshotResponse.encode({ remainingBytes, version }), fieldHead(3, blob.length));
  return new EncodedMessage([head, blob]);
}

export function maintenanceService(
  { server, logger, config, clock }: ApiDeps,
  serving: ServingState,
): ServiceRegistration {
  return serve(Maintenance, {
    alarm: (request, call) => server.maintenance.alarm(request, callerOf(call)),
    status: (_request, call) => server.maintenance.status(callerOf(call)),
    async defragment(_request, call) {
      // Change the serving status only after authorization, so that unauthorized callers cannot stop the service.
      let isStarted = false;
      const started = () => {
        isStarted = true;
        logger.info("starting defragment");
        if (!config.stopGrpcServiceOnDefrag) return;
        serving.set(false);
        logger.warn("grpc service status changed", { service: "", status: "NOT_SERVING", reason: "defrag" });
      };
      try {
        const response = await server.maintenance.defragment(callerOf(call), started);
        logger.info("finished defragment");
        return response;
      } catch (error) {
        if (isStarted) logger.warn("failed to defragment", { error });
        throw error;
      } finally {
        if (isStarted && config.stopGrpcServiceOnDefrag) {
          serving.set(true);
          logger.info("grpc service status changed", { service: "", status: "SERVING" });
        }
      }
    },
    hash: (_request, call) => server.maintenance.hash(callerOf(call)),
    hashKv: (request, call) => server.maintenance.hashKv(request, callerOf(call)),
    async snapshot(requests, out, call) {
      for await (const _request of requests) {
        const startMs = clock.monotonicMs();
        const snapshot = await server.maintenance.snapshot(callerOf(call));
        try {
          const { totalBytes, version } = snapshot;
          const size = humanBytes(totalBytes);
          logger.info("sending database snapshot to client", { "total-bytes": totalBytes, size });
          let leftBytes = totalBytes;
          for await (const chunk of snapshot.chunks()) {
            for (let at = 0; at < chunk.length; at += SNAPSHOT_PIECE_BYTES) {
              const blob = chunk.subarray(at, at + SNAPSHOT_PIECE_BYTES);
              leftBytes -= blob.length;
              if (!out.write(pieceOf(leftBytes, version, blob)) && !out.sent) await out.drained();
            }
            // The next chunk may reuse this buffer.
            await out.sent?.();
          }
          const blob = snapshot.sha256();
          logger.info("sending database sha256 checksum to client", {
            "total-bytes": totalBytes,
            "checksum-size": blob.length,
          });
          out.write({ remainingBytes: 0, blob, version });
          logger.info("successfully sent database snapshot to client", {
            "total-bytes": totalBytes,
            size,
            took: goDuration(clock.monotonicMs() - startMs),
          });
        } finally {
          await snapshot.close();
        }
      }
    },
    moveLeader: (request, call) => server.maintenance.moveLeader(request, callerOf(call)),
    downgrade: (request, call) => server.versions.downgrade(request, callerOf(call)),
  });
}

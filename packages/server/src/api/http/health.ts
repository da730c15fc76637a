/** `/health`, `/livez` and `/readyz`, with etcd's texts. */
import { AlarmType } from "@etcd-ts/client/wire";
import { type EtcdServer, isShort } from "../../etcdserver/index.ts";
import type { Logger } from "../../lib/log.ts";
import { missingProgramText } from "../../lib/worker-file.ts";

export interface HealthResult {
  readonly health: "true" | "false";
  readonly reason: string;
}

const alarmNames: Readonly<Record<number, string>> = { [AlarmType.NoSpace]: "NOSPACE", [AlarmType.Corrupt]: "CORRUPT" };

/** Checks that a read could be served. Reads no key and needs no authorization. */
async function read(server: EtcdServer, isSerializable: boolean): Promise<void> {
  if (isSerializable) server.header();
  else await server.reads.linearizable({});
}

const WITHHOLDING_TEXT = "the member holds its clients' calls while it is comparing its hash with the other members";

const doubtAboutData = (server: EtcdServer): string | undefined =>
  server.damage.text ?? (server.isWithholding ? WITHHOLDING_TEXT : undefined);

export async function checkHealth(
  { server, logger }: { readonly server: EtcdServer; readonly logger: Logger },
  query: URLSearchParams,
): Promise<HealthResult> {
  const excluded = new Set(query.getAll("exclude"));
  const isSerializable = query.get("serializable") === "true";
  // Kubelets probe liveness with `serializable`, and a restart would only begin the comparison again.
  const isComparing = server.isWithholding || server.damage.state === "disputed";
  const doubt = isSerializable && isComparing ? undefined : doubtAboutData(server);
  if (doubt !== undefined && (server.isWithholding || !excluded.has("CORRUPT"))) {
    logger.warn("serving /health false due to the state of the database");
    return { health: "false", reason: doubt };
  }
  for (const { alarm, memberId } of server.alarms()) {
    const name = alarmNames[alarm] ?? "UNKNOWN";
    if (excluded.has(name)) continue;
    logger.warn("serving /health false due to an alarm", { alarm: `memberID:${memberId} alarm:${name} ` });
    return { health: "false", reason: `ALARM ${name}` };
  }
  // To its clients, such a member is like one with that alarm. But kubeadm's probes, which set `serializable`, must not
  // stop it: it still serves reads and counts for the quorum, and all members may be as short of space.
  if (!excluded.has("NOSPACE") && !query.has("serializable") && Object.values(server.disks).some(isShort)) {
    logger.warn("serving /health false; the disk is too full for writes");
    return { health: "false", reason: "NOSPACE: the disk is too full for writes" };
  }
  if (!isSerializable && server.raftView().leaderId === 0n) {
    logger.warn("serving /health false; no leader");
    return { health: "false", reason: "RAFT NO LEADER" };
  }
  try {
    await read(server, isSerializable);
  } catch (error) {
    logger.warn("serving /health false; Range fails", { error });
    return { health: "false", reason: `RANGE ERROR:${(error as Error).message}` };
  }
  // Such a member serves keys, but cannot send a snapshot. Probes must not stop it: all members may share its state.
  const missing = isSerializable || excluded.has("PROGRAM") ? undefined : missingProgramText();
  if (missing !== undefined) {
    logger.warn("serving /health false; the program's files are missing");
    return { health: "false", reason: missing };
  }
  return { health: "true", reason: "" };
}

export type CheckType = "livez" | "readyz";
type Check = (server: EtcdServer) => Promise<void> | void;

const serializableRead: Check = (server) => read(server, true);

/** Checks by probe and name. A learner is not ready, as it refuses most requests (since 3.5.19). */
export const healthChecks: Readonly<Record<CheckType, Readonly<Record<string, Check>>>> = {
  livez: { serializable_read: serializableRead },
  readyz: {
    data_corruption(server) {
      const doubt = doubtAboutData(server);
      if (doubt !== undefined) throw new Error(doubt);
      if (server.alarms().some(({ alarm }) => alarm === AlarmType.Corrupt)) throw new Error("alarm activated: CORRUPT");
    },
    serializable_read: serializableRead,
    linearizable_read: (server) => read(server, false),
    non_learner(server) {
      if (server.raftView().isLearner) throw new Error("not supported for learner");
    },
  },
};

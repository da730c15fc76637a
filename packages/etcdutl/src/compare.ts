// The two halves of `inspect`, for `etcdctl cluster`: each host traces its own directory, and one machine compares.
import fs from "node:fs";
import { text } from "node:stream/consumers";
import { COMPARE_ARGUMENT, type ComparisonAnswer, ERROR, SUCCESS } from "@etcd-ts/cli";
import {
  type Copy,
  compareTraces,
  DataDirLockedError,
  KEPT_PREFIX,
  NoDatabaseError,
  OfflineError,
  offlineErrorText,
  traceOfRunning,
  traceOfStopped,
  verifyBareDir,
  verifyDataDir,
} from "@etcd-ts/server/storage";
import { bestSource, intactBaseOf } from "./commands/inspect-advice.ts";
import { memberJson } from "./commands/check-member.ts";
import type { ToolIo } from "./context.ts";
import { hex } from "./print.ts";
import { withoutSuspicion } from "./verify-losses.ts";

/** Names what may be the missing member, such as `member.old`. */
function withRenamedMembers(error: NoDatabaseError, dataDir: string): OfflineError {
  const names = fs.readdirSync(dataDir).filter((name) => /^member./.test(name) && !name.startsWith(KEPT_PREFIX));
  if (names.length === 0) return error;
  return new OfflineError(`${error.message}. The member's data may be in ${names.join(" or ")}`, { cause: error });
}

/** Returns an empty text for a directory that has nothing but data that was given up earlier. */
async function trace(dataDir: string, walDir: string): Promise<string> {
  const dir = { dataDir, walDir };
  if (!fs.statSync(dataDir, { throwIfNoEntry: false }) || verifyBareDir(dir, { ignoresKept: true })) return "";
  try {
    return await traceOfStopped(dir, await withoutSuspicion(await verifyDataDir(dir), { ...dir, source: dataDir }, {}));
  } catch (error) {
    if (error instanceof DataDirLockedError) return traceOfRunning(dir);
    throw error instanceof NoDatabaseError ? withRenamedMembers(error, dataDir) : error;
  }
}

function compare(traces: readonly string[]): ComparisonAnswer {
  const whole = compareTraces(traces);
  const positionOf = ({ dataDir }: Copy): number => Number(dataDir);
  const clusters = (whole.clusters ?? [whole]).flatMap(({ copies: all, clusterId, quorum }) => {
    const copies = all.filter(({ problem }) => problem !== "empty");
    const source = bestSource(copies) ?? copies[0];
    if (!source) return [];
    const base = intactBaseOf(source, copies);
    return {
      id: clusterId === undefined ? undefined : hex(clusterId),
      source: positionOf(source),
      base: base && { copy: positionOf(base), database: base.verified.database },
      hasKeys: copies.some(({ isKeyless }) => !isKeyless),
      hasQuorum: quorum !== undefined,
      members: (source.members ?? []).map(memberJson),
      copies: copies.map((copy) => ({
        at: positionOf(copy),
        problem: copy.problem,
        sizeBytes: copy.verified.sizeBytes,
      })),
    };
  });
  return { clusters };
}

export async function answerComparison(io: ToolIo): Promise<number> {
  const [argument, dataDir = "", walDir = ""] = io.argv;
  try {
    if (argument !== COMPARE_ARGUMENT) io.out.write(await trace(dataDir, walDir));
    else io.out.write(JSON.stringify(compare((await text(io.input.pieces())).split("\n"))));
    return SUCCESS;
  } catch (error) {
    io.err.write(`Error: ${offlineErrorText(error)}\n`);
    return ERROR;
  }
}

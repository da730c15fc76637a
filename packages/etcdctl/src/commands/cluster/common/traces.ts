// A host sums up its data directory in a trace, and this machine compares the traces.
import { COMPARE_ARGUMENT, type ComparisonAnswer, ENTRIES_ARGUMENT, TRACE_ARGUMENT } from "@etcd-ts/cli/operations";
import { answerOf } from "../../../hosts/execute.ts";
import type { Machine } from "../../../hosts/machine.ts";
import type { Session } from "../../../hosts/session.ts";
import { errorsOf, HostError, onAll, orHostError } from "../../../hosts/steps.ts";

/** A running member may overwrite a page, or purge a WAL file, while it is read. */
const RUNNING_READS_MAX = 3;

async function readOn(machine: Machine, args: readonly string[], reads = 1): Promise<string> {
  const { address, host, tools, dataDir, data } = machine;
  const result = await host.run([...tools.etcdutl, ...args]);
  if (result.code === 0) return result.stdout;
  if (data.isRunning && reads < RUNNING_READS_MAX) return readOn(machine, args, reads + 1);
  throw new HostError(`cannot read ${address}:${dataDir}`, errorsOf(result));
}

/** Returns IDs, and checksums of raft entries and revisions. It is empty if the directory has no member. */
export const traceOf = (machine: Machine, revisions: readonly string[]): Promise<string> =>
  readOn(machine, [TRACE_ARGUMENT, machine.dataDir, machine.walDir ?? "", ...revisions]);

interface ComparisonOptions {
  /** That of each trace. */
  readonly machines: readonly Machine[];
  /** The commit index that each member had reported before any directory was read. */
  readonly commits: readonly number[];
  readonly signal?: AbortSignal;
}

/** Reads a WAL again if the comparison needs entries that its trace lacks. */
export async function compareTraces(
  session: Session,
  traces: readonly string[],
  options: ComparisonOptions,
): Promise<ComparisonAnswer> {
  const { machines, commits, signal } = options;
  const words = [...session.context.io.sibling("etcdutl"), COMPARE_ARGUMENT, ...commits.map(String)];
  const result = await session.network.here(words, { input: [traces.join("\n")], signal });
  const answer = answerOf<ComparisonAnswer>(result);
  if (!answer) throw new HostError("cannot compare the data directories", errorsOf(result));
  const { unread } = answer;
  if (!unread) return answer;

  const completed = await onAll([...machines.entries()], async ([i, machine]) => {
    const request = unread.find(({ at }) => at === i)?.request;
    return traces[i] + (request === undefined ? "" : await readOn(machine, [ENTRIES_ARGUMENT, request]));
  });
  return compareTraces(session, completed, options);
}

/** Verifies a stopped member, also after Ctrl-C. Returns false if it has no data, or if that cannot be read. */
export async function hasIntactData(session: Session, machine: Machine): Promise<boolean> {
  const trace = await orHostError(traceOf(machine, []));
  if (trace instanceof HostError || trace === "") return false;
  const answer = await orHostError(
    compareTraces(session, [trace], { machines: [machine], commits: [Number.POSITIVE_INFINITY] }),
  );
  if (answer instanceof HostError) return false;
  const [copy] = answer.clusters.flatMap(({ copies }) => copies);
  return copy !== undefined && copy.problem !== "damaged";
}

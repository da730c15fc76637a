// Searches a source for deletions, and compares it with the cluster.
import { parseTime } from "@etcd-ts/backup";
import { badArgs, fromBytes, isRepository, startProgress, terminalText, toBytes } from "@etcd-ts/cli";
import { prefixSpan, type Source } from "@etcd-ts/sources";
import {
  CannotCheckError,
  type Connection,
  type Deletion,
  type Deletions,
  findDeletions,
  historyAdvice,
  isCompared,
  isOpen,
  type KubernetesOptions,
  type LiveCluster,
  liveCluster,
  readCluster,
  warnOfVolumes,
} from "@etcd-ts/undo";
import { connectionOf, kubernetesOptions } from "../../changes/index.ts";
import type { CommandContext, Connected } from "../../context.ts";
import { clusterSource } from "../../sources/cluster.ts";
import { noteUnreadable } from "../../sources/cluster-keys.ts";
import { selectedSource } from "../../sources/flags.ts";
import { openStored } from "../../sources/stored.ts";
import { historyCommand } from "../revert/deletion-command.ts";
import { printDeletions } from "./print.ts";

/** @param prefix empty for all keys @throws ExitError */
export async function listDeletions(context: CommandContext, prefix: string): Promise<void> {
  const { flags, io } = context;
  const selection = selectedSource(context);
  const needsSource = ["rev", "source-only"].find((name) => flags.changed(name));
  if (!selection && needsSource) throw badArgs(`--${needsSource} requires --from`);
  const sinceMs = flags.changed("since") ? parseTime(flags.string("since"), Date.now(), "--since") : undefined;
  const kubernetes = await kubernetesOptions(context);
  const span = prefixSpan(toBytes(prefix));
  const search = { prefix, sinceMs: selection && isRepository(selection.location) ? sinceMs : undefined };
  const find = (source: Source, cluster?: () => Promise<LiveCluster>, wantsAllGaps = true): Promise<Deletions> => {
    const { encryption, prefix: etcdPrefix } = kubernetes;
    const request = { span, encryption, etcdPrefix, sinceMs: search.sinceMs, includesRoutine: flags.bool("all") };
    return findDeletions(source, { ...request, cluster, wantsGap: (_, compared) => wantsAllGaps || compared === 0 });
  };
  if (selection) {
    const printer = await context.printer();
    printer.require("report");
    await using source = await openStored(io, selection, { scope: span, use: "browsing", acceptsDamage: true });
    let connecting: Promise<Connected> | undefined;
    const connect = async (): Promise<Connection> => {
      connecting ??= context.connect({ isProbe: true, isOptional: true });
      return connectionOf(await connecting);
    };
    try {
      // A restore point says that later changes are of no interest.
      const compares = !flags.bool("source-only") && (selection.revision ?? selection.time) === undefined;
      // A prompt for a password comes before the progress. The search reports a failure.
      if (compares) await connect().catch(() => {});
      const progress = await startProgress(io, "Reading the history");
      const cluster = compares ? async () => liveCluster(await connect(), span) : undefined;
      // Each gap costs a base snapshot. Only a person can be asked to go on with the older ones.
      const isWatched = io.out.isTerminal && io.err.isTerminal && printer.isForPeople;
      const wantsAllGaps = !isWatched || flags.bool("all") || sinceMs !== undefined;
      const found = await find(source, cluster, wantsAllGaps).finally(() => progress.stop());
      if (isCompared(found)) {
        const connection = await connect();
        await warnOfClaims(connection, found.entries.filter(isOpen), kubernetes);
        const advice = await historyAdvice(connection, found, historyCommand(context, prefix));
        if (advice) io.err.write(`${terminalText(advice)}\n`);
      }
      const endpoints = await connecting?.then(
        ({ client }) => client.endpoints,
        () => undefined,
      );
      return printDeletions(context, printer, found, { search, sinceMs, endpoints });
    } finally {
      await connecting?.then(
        (connected) => connected[Symbol.asyncDispose](),
        () => {},
      );
    }
  }
  await using connected = await context.connectFully({ isProbe: true });
  connected.printer.require("report");
  await using source = clusterSource(context, connected, { scope: span, isStrict: false, showsProgress: true });
  const found = await find(source);
  await warnOfClaims(connectionOf(connected), found.entries.filter(isOpen), kubernetes);
  printDeletions(context, connected.printer, found, { search, sinceMs });
  noteUnreadable(io, source);
}

/** Saving a disk is more urgent than restoring anything. */
async function warnOfClaims(
  connection: Connection,
  entries: readonly Deletion[],
  options: KubernetesOptions,
): Promise<void> {
  const mayRelease = ({ key, state }: Deletion["keys"][number]): boolean =>
    state === "terminating" || fromBytes(key).includes("/persistentvolumeclaims/");
  const namespaces = new Set(
    entries.flatMap(({ keys }) => keys.filter(mayRelease).flatMap(({ namespace }) => namespace ?? [])),
  );
  const prefix = entries.find(({ keys, etcdPrefix }) => etcdPrefix !== undefined && keys.some(mayRelease))?.etcdPrefix;
  if (prefix === undefined) return;
  try {
    await warnOfVolumes(await readCluster(connection, { ...options, prefix }), prefix, namespaces, options.report);
  } catch (error) {
    if (!(error instanceof CannotCheckError)) throw error;
  }
}

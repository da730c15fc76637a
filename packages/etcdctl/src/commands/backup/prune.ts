// `backup prune`
import { badArgs, ERROR, ExitError, humanBytes } from "@etcd-ts/cli";
import { parseName, parseSpan, Repository, readCatalog, snapshotProblem, timeText } from "@etcd-ts/backup";
import type { CommandContext } from "../../context.ts";
import { isJson } from "./format.ts";
import { PERIODS } from "./periods.ts";
import { keptBases, type Policy, removalOf } from "./retention.ts";

function policyOf({ flags }: CommandContext): Policy {
  const names = ["last", ...PERIODS.map(({ name }) => name)];
  const counts = Object.fromEntries(names.map((name) => [name, flags.number(`keep-${name}`)]));
  const withinMs = parseSpan(flags.string("keep-within"));
  if (flags.changed("keep-within") && withinMs === undefined) {
    throw badArgs(`--keep-within "${flags.string("keep-within")}" is not a time such as 36h or 7d`);
  }
  if (withinMs === undefined && !Object.values(counts).some((count) => count > 0)) {
    throw badArgs("say what to keep, for example with --keep-daily=7 or --keep-within=36h");
  }
  return { counts, withinMs };
}

export async function pruneBackup(context: CommandContext, location: string): Promise<void> {
  const { flags, io } = context;
  const policy = policyOf(context);
  const wantsJson = isJson(context);
  const repository = await Repository.open({ location, s3Endpoint: flags.string("s3-endpoint") });
  const catalog = await readCatalog(repository);
  // An unreadable description may be that of a base which should stay.
  const [problem] = catalog.problems;
  if (problem) throw new ExitError(ERROR, `${problem}; nothing was removed: remove that object first`);
  const kept = keptBases(catalog, policy);
  for (const base of kept.keys()) {
    // It would be kept in place of one that can be restored.
    const loss = snapshotProblem(repository, catalog, base);
    if (loss) throw new ExitError(ERROR, `${loss}; nothing was removed: remove ${repository.pathOf(base.name)} first`);
  }
  const { markers, descriptions, objects } = removalOf(catalog, kept);
  const isDryRun = flags.bool("dry-run");
  if (!isDryRun) {
    const names = objects.map(({ name }) => name);
    const isSnapshot = (name: string): boolean => parseName(name)?.kind === "snapshot";
    await repository.store.remove(descriptions);
    // On a full disk, this makes room for the markers.
    await repository.store.remove(names.filter(isSnapshot));
    for (const name of markers) await repository.store.write(name, Buffer.from("\n"));
    await repository.store.remove(names.filter((name) => !isSnapshot(name)));
  }
  const bases = catalog.chains
    .flatMap((chain) => chain.bases)
    .filter((base) => kept.has(base) || descriptions.includes(base.name))
    .map((base) => ({ time: base.timeMs, revision: base.revision, chain: base.chain, keptAs: kept.get(base) ?? [] }));
  const bytes = objects.reduce((sum, object) => sum + object.bytes, 0);
  const count = descriptions.length + objects.length;
  if (wantsJson) {
    const listed = bases.map((base) => ({ ...base, time: new Date(base.time) }));
    io.out.write(
      `${JSON.stringify({ dryRun: isDryRun, bases: listed, removedObjects: count, removedBytes: bytes })}\n`,
    );
    return;
  }
  for (const { time, revision, keptAs } of bases) {
    const reasons = keptAs.length > 0 ? ` (${keptAs.join(", ")})` : "";
    io.out.write(`${reasons ? "keep  " : "remove"}  ${timeText(time)}  revision ${revision}${reasons}\n`);
  }
  const what = `${descriptions.length} of ${bases.length} bases: ${count} objects, ${humanBytes(bytes)}`;
  io.out.write(`${isDryRun ? "Would remove" : "Removed"} ${what}.\n`);
}

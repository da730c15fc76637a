import {
  alignColumns,
  badArgs,
  type Command,
  flag,
  humanBytes,
  keyText,
  nearest,
  percent,
  prefixCell,
  prefixFlags,
  type PrefixSum,
  prefixSums,
  report,
  startProgress,
  terminalText,
  toBytes,
} from "@etcd-ts/cli";
import { type KeySource, type Source, scanPages } from "@etcd-ts/sources";
import { type CommandContext, type Connected, command } from "../../context.ts";
import { prefixRange } from "../../args/keys.ts";
import { type MemberStatus, memberStatuses } from "../../members/members.ts";
import { isDenied, isTransient } from "../../errors.ts";
import { memberKeys } from "../../sources/cluster-keys.ts";
import { fromFlags, selectedSource } from "../../sources/flags.ts";
import { openStored } from "../../sources/stored.ts";
import { spaceRecover } from "./recover.ts";
import { remainderReport } from "./remainder.ts";

/** Long, so that a page delayed by a busy disk does not make the whole command fail. */
const PAGE_TIMEOUT_MS = 60_000;

export const space = () =>
  asLeaf(command("space", "[options] [prefix]"))
    .group("Cluster", 8)
    .suggestedFor("size", "du")
    .readsOnly()
    .longJob()
    .summary("Show which prefixes take up the database")
    .descriptionLines(
      "BYTES counts keys and their current values. The rest of the space in use",
      "is history, which `etcdctl compaction` frees, and unused parts of pages.",
      "Reads all keys, page by page, from a follower if --endpoints lists one.",
      "With --since, `new` marks prefixes that the earlier output does not list.",
    )
    .examples(
      "etcdctl space",
      "etcdctl space /registry/ --depth 1",
      "etcdctl space --top 1000 -w json >monday.json",
      "etcdctl space --since monday.json",
      "etcdctl space --from=backup.db",
    )
    .completes("key")
    .extra()
    .flags(
      ...prefixFlags(),
      flag.string("since", "compare with an earlier output of -w json in this file", { isPath: true }),
      flag.int64("rev", "measure the keys as they were at this revision"),
      ...fromFlags(),
    )
    .subcommands(spaceRecover())
    .run(async (context, args) => {
      const { flags, io } = context;
      const [prefix = "", ...surplus] = args;
      if (surplus.length > 0) throw badArgs("space takes at most one prefix");
      const root = toBytes(prefix);
      // Checks the flags before the first request.
      prefixSums(flags, 2, root);
      const since = flags.string("since");
      const before = since === "" ? undefined : await (await import("./earlier-sizes.ts")).earlierSizes(since);
      const selection = selectedSource(context);
      const sumsOf = async (source: KeySource, revision: number) => {
        const sums = prefixSums(flags, 2, root);
        const progress = await startProgress(io, "reading keys");
        let keys = 0;
        try {
          for await (const { kvs } of scanPages(source, prefixRange(root), { revision, keysOnly: false })) {
            for (const { key, value, valueBytes = value.length } of kvs) sums.add(key, key.length + valueBytes, 1);
            keys += kvs.length;
            progress.update(`read ${keys} keys`);
          }
        } finally {
          progress.stop();
        }
        return sums.finish();
      };
      const needs = { scope: prefixRange(root), use: "state", omitsValues: true, acceptsDamage: true } as const;
      if (selection) (await context.printer()).require("report");
      await using stored = selection && (await openStored(io, selection, needs));
      const measureStored = async (source: Source) => {
        const printer = await context.printer();
        const { name, sizeBytes, inUseBytes } = source.about;
        return {
          printer,
          endpoint: name,
          dbSize: sizeBytes,
          dbSizeInUse: inUseBytes,
          list: await sumsOf(source, 0),
          remark: [],
        };
      };
      const measureCluster = async () => {
        // The status is refused to a user without the role root, so failed attempts are not logged.
        await using connected = await context.connect({ isProbe: true });
        const { client, printer } = connected;
        printer.require("report");
        const revision = Math.max(flags.number("rev"), 0);
        const measure = async (reader: Connected, endpoint: string, status?: MemberStatus["status"]) => {
          const options = { serializable: true, throttledBy: io.now };
          const keys = memberKeys({ ...reader, timeoutMs: PAGE_TIMEOUT_MS }, options);
          const source: KeySource = {
            // Without --rev, each page is read at the latest revision, because that of the first could be compacted.
            read: (request) => keys.read({ ...request, revision }),
          };
          const list = await sumsOf(source, revision);
          const [bytes = 0, count = 0] = list[0]?.sums ?? [];
          const isWhole = prefix === "" && revision === 0;
          const remark =
            status && isWhole && printer.isForPeople
              ? await remainderReport(reader, status, { bytes, keys: count })
              : [];
          return { printer, endpoint, dbSize: status?.dbSize, dbSizeInUse: status?.dbSizeInUse, list, remark };
        };
        const members = await memberStatuses(context, connected, client.endpoints).catch((error: unknown) =>
          isDenied(error) ? undefined : Promise.reject(error),
        );
        if (!members) {
          const measured = await measure(connected, client.endpoints.join(","));
          io.err.write("The size of the database is not shown, because the member tells it only to the role root.\n");
          return measured;
        }
        return await firstSuccess(members, async ({ endpoint, status }) => {
          await using reader = await context.connect({ endpoints: [endpoint] });
          return await measure(reader, endpoint, status);
        });
      };
      const { printer, endpoint, dbSize, dbSizeInUse, list, remark } = await (stored
        ? measureStored(stored)
        : measureCluster());
      const isMisspelt = !"recover".startsWith(prefix) && nearest(["recover"], prefix).length > 0;
      if (isMisspelt && (list[0]?.sums[1] ?? 0) === 0) {
        throw badArgs(`no key starts with "${prefix}"; did you mean: etcdctl space recover`);
      }
      if (printer.isForPeople && dbSize !== undefined && dbSizeInUse !== undefined) {
        const parts = `${humanBytes(dbSizeInUse)} in use, ${humanBytes(dbSize - dbSizeInUse)} free`;
        io.out.write(`database of ${terminalText(endpoint)}: ${humanBytes(dbSize)}, ${parts}\n`);
      }
      printer.print("report", {
        text: sizesText(list, before),
        json: { endpoint, dbSize, dbSizeInUse, prefixes: list.map(sizeJson) },
      });
      report(io.err, remark);
    });

/** Reads from one member after the other, until one stays up to the end. */
async function firstSuccess<T>(
  members: readonly MemberStatus[],
  read: (member: MemberStatus) => Promise<T>,
): Promise<T> {
  const [first, ...others] = members as [MemberStatus, ...MemberStatus[]];
  try {
    return await read(first);
  } catch (error) {
    if (others.length === 0 || !isTransient(error)) throw error;
    return firstSuccess(others, read);
  }
}

/**
 * Lets a command with subcommands also run by itself. A subcommand must be given by its full name, because any other
 * word is an argument of the command.
 */
function asLeaf(group: Command<CommandContext>): Command<CommandContext> {
  const resolve = group.resolve.bind(group);
  return Object.defineProperties(group, {
    leaves: { get: () => [group, ...group.commands] },
    resolve: {
      value: (argv: readonly string[]) => {
        const found = resolve(argv);
        return argv.includes(found.command.name()) ? found : { command: group, rest: argv };
      },
    },
  });
}

const sizeJson = ({ prefix, sums: [bytes = 0, keys = 0] }: PrefixSum) => ({ prefix: keyText(prefix), keys, bytes });

function sizesText(list: readonly PrefixSum[], before: ReadonlyMap<string, number> | undefined): string {
  const total = list[0]?.sums[0] ?? 0;
  const growth = (prefix: Uint8Array, bytes: number): string => {
    const earlier = before?.get(keyText(prefix));
    if (earlier === undefined) return "new";
    return `${bytes < earlier ? "-" : "+"}${humanBytes(Math.abs(bytes - earlier))}`;
  };
  const rows = list.map((each) => {
    const [bytes = 0, keys = 0] = each.sums;
    const change = before ? [growth(each.prefix, bytes)] : [];
    return [humanBytes(bytes), percent(bytes, total), ...change, String(keys), prefixCell(each)];
  });
  return alignColumns([["BYTES", "SHARE", ...(before ? ["GROWTH"] : []), "KEYS", "PREFIX"], ...rows]);
}

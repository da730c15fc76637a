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
  startProgress,
  terminalText,
  toBytes,
} from "@etcd-ts/cli";
import { type Client, rangePages } from "@etcd-ts/client";
import { type CommandContext, command } from "../../context.ts";
import { prefixRange } from "../../args/keys.ts";
import { type MemberStatus, memberStatuses } from "../../cluster/members.ts";
import { throttled } from "../../bulk/throttle.ts";
import { isTransient } from "../../errors.ts";
import { spaceRecover } from "./recover.ts";

/** Long, so that a page delayed by a busy disk does not make the whole command fail. */
const PAGE_TIMEOUT_MS = 60_000;

export const space = () =>
  asLeaf(command("space", "[options] [prefix]"))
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
    )
    .completes("key")
    .extra()
    .flags(
      ...prefixFlags(),
      flag.string("since", "compare with an earlier output of -w json in this file", { isPath: true }),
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
      await using connected = await context.connect();
      const { client, printer } = connected;
      printer.require("report");
      const members = await memberStatuses(context, connected, client.endpoints);
      const progress = await startProgress(io, "reading keys");
      const sumsOf = async (endpoint: string) => {
        const sums = prefixSums(flags, 2, root);
        // Each page is read at the latest revision, not at that of the first page, which could be compacted meanwhile.
        await using reader = await context.connect({ endpoints: [endpoint] });
        const throttledClient = throttled(reader.client, io.now);
        const latest: Pick<Client, "call"> = {
          call: (method, request, options) =>
            throttledClient.call(method, { ...request, revision: 0, serializable: true }, options),
        };
        let keys = 0;
        for await (const { kvs, count } of rangePages(latest, prefixRange(root), { timeoutMs: PAGE_TIMEOUT_MS })) {
          for (const { key, value } of kvs) sums.add(key, key.length + value.length, 1);
          keys += kvs.length;
          progress.update(`read ${keys} of ${count} keys`);
        }
        return sums;
      };
      const { endpoint, status, sums } = await firstSuccess(members, async (member) => ({
        ...member,
        sums: await sumsOf(member.endpoint),
      })).finally(() => progress.stop());
      const { dbSize, dbSizeInUse } = status;
      const list = sums.finish();
      const isMisspelt = !"recover".startsWith(prefix) && nearest(["recover"], prefix).length > 0;
      if (isMisspelt && (list[0]?.sums[1] ?? 0) === 0) {
        throw badArgs(`no key starts with "${prefix}"; did you mean: etcdctl space recover`);
      }
      if (printer.format === "simple") {
        const parts = `${humanBytes(dbSizeInUse)} in use, ${humanBytes(dbSize - dbSizeInUse)} free`;
        io.out.write(`database of ${terminalText(endpoint)}: ${humanBytes(dbSize)}, ${parts}\n`);
      }
      printer.print("report", {
        text: sizesText(list, before),
        json: { endpoint, dbSize, dbSizeInUse, prefixes: list.map(sizeJson) },
      });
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

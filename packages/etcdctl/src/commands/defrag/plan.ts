import { alignColumns, ERROR, ExitError, humanBytes, percent } from "@etcd-ts/cli";
import { Maintenance } from "@etcd-ts/client/wire";
import type { CommandContext } from "../../context.ts";
import { allMembers, defragmentSequentially, type MemberStatus, quotaBytes } from "../../members.ts";
import { parseRule } from "./rule.ts";

/** Matches a comparison of `size` with a percentage, which requires the quota. */
const QUOTA_SHARE = /size[^&|]*%/;

/**
 * Runs `defrag --cluster` with --when, --pause, --move-leader or --dry-run: chooses members, prints the plan and,
 * except in a dry run, carries it out.
 */
export async function defragmentByPlan(context: CommandContext): Promise<void> {
  const { flags, io } = context;
  const rule = flags.changed("when") ? parseRule(flags.string("when")) : () => true;
  await using connected = await context.connect();
  const { client, printer, timeoutMs } = connected;
  printer.require("report");
  const members = await allMembers(connected);
  const plan = await Promise.all(
    members.map(async (member) => {
      const { dbSize: size, dbSizeInUse: used } = member.status;
      const quota = await quotaBytes(connected, member.endpoint);
      if (quota === undefined && QUOTA_SHARE.test(flags.string("when"))) {
        throw new ExitError(ERROR, `${member.endpoint} does not report its quota: compare the size with bytes instead`);
      }
      const free = size - used;
      return { member, size, free, isChosen: rule({ size, used, free, quota: quota ?? Number.NaN }) };
    }),
  );
  const chosen = plan.filter(({ isChosen }) => isChosen);
  const expected = chosen.reduce((sum, { free }) => sum + free, 0);
  const rows = plan.map(({ member, size, free, isChosen }) => [
    ...[humanBytes(size), humanBytes(free), percent(free, size), isChosen ? "yes" : "no"],
    `${member.endpoint}${member.isLeader ? " (leader)" : ""}`,
  ]);
  const log = (text: string): void => {
    if (printer.format === "simple") io.out.write(text);
  };
  log(alignColumns([["SIZE", "FREE", "SHARE", "DEFRAGMENT", "MEMBER"], ...rows]));
  const json = {
    members: plan.map(({ member: { endpoint, isLeader, status }, isChosen }) => {
      return { endpoint, isLeader, dbSize: status.dbSize, dbSizeInUse: status.dbSizeInUse, isChosen };
    }),
    expectedBytes: expected,
  };
  if (flags.bool("dry-run")) {
    printer.print("report", { text: `would release about ${humanBytes(expected)}\n`, json: { dryRun: true, ...json } });
    return;
  }
  /** With --move-leader, transfers leadership to a voter that is already defragmented or was not chosen. */
  const moveLeader = async ({ endpoint, isLeader }: MemberStatus): Promise<void> => {
    const successor = members.find((member) => !member.isLeader && !member.status.isLearner);
    if (!isLeader || !successor || !flags.bool("move-leader")) return;
    const targetId = successor.status.header?.memberId ?? 0n;
    await client.call(Maintenance.methods.moveLeader, { targetId }, { timeoutMs, endpoint });
    log(`${successor.endpoint}: is now the leader\n`);
  };
  const defragmented = await defragmentSequentially(context, connected, {
    chosen: chosen.map(({ member }) => member),
    members,
    log: (line) => log(`${line}\n`),
    pauseMs: flags.milliseconds("pause"),
    prepare: moveLeader,
  });
  const released = defragmented.reduce((sum, { beforeBytes, afterBytes }) => sum + beforeBytes - afterBytes, 0);
  const text = `released ${humanBytes(Math.max(0, released))} on ${defragmented.length} of ${members.length} members\n`;
  printer.print("report", { text, json: { ...json, defragmented, releasedBytes: released } });
}

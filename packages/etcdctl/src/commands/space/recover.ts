import { badArgs, ERROR, ExitError, exitSilently, flag, humanBytes } from "@etcd-ts/cli";
import { AlarmType, KV } from "@etcd-ts/client/wire";
import { disarm, listAlarms } from "../../alarms.ts";
import { isConfirmed, shouldConfirm } from "../../confirm.ts";
import { type Connected, command } from "../../context.ts";
import { errorText } from "../../errors.ts";
import { allMembers, defragmentSequentially, quotaBytes, REWRITE_TIMEOUT_MS } from "../../members.ts";

const COMPACTED = "etcdserver: mvcc: required revision has been compacted";

export const spaceRecover = () =>
  command("recover")
    .summary("Free space and disarm the NOSPACE alarm")
    .descriptionLines(
      "Compacts the history up to the latest revision, defragments all members,",
      "the leader last, and disarms the alarm if enough space is free. Current",
      "keys and values are not changed. All members must answer.",
    )
    .examples("etcdctl space recover --dry-run", "etcdctl space recover")
    .flags(
      flag.bool("dry-run", "only print what would be done"),
      flag.uint("below", "disarm the alarm only if each database is below this percentage of its quota", {
        default: "80",
      }),
      flag.bool("yes", "do not ask for confirmation on a terminal"),
    )
    .run(async (context, args) => {
      if (args.length > 0) throw badArgs("space recover accepts no arguments");
      const { flags, io } = context;
      await using connected = await context.connect();
      const { printer } = connected;
      printer.require("report");
      const log = (line: string): void => {
        if (printer.format === "simple") io.out.write(`${line}\n`);
      };
      const { alarms } = await listAlarms(connected);
      const raised = alarms.filter(({ alarm }) => alarm === AlarmType.NoSpace);
      if (raised.length === 0) {
        printer.print("report", { text: "There is no NOSPACE alarm: nothing to do.\n", json: { alarms: 0 } });
        return;
      }
      const members = await allMembers(connected);
      const revision = Math.max(...members.map(({ status }) => status.header?.revision ?? 0));
      const share = flags.number("below");
      // If a member does not report its quota, the best estimate is the database size that raised the alarm.
      const largest = Math.max(...members.map(({ status }) => status.dbSize));
      const plan: { endpoint: string; isLeader: boolean; dbSize: number; dbSizeInUse: number; quota: number }[] = [];
      for (const { endpoint, status, isLeader } of members) {
        const { dbSize, dbSizeInUse } = status;
        const quota = (await quotaBytes(connected, endpoint)) ?? largest;
        plan.push({ endpoint, isLeader, dbSize, dbSizeInUse, quota });
        const sizes = `${humanBytes(dbSize)} of ${humanBytes(quota)}, ${humanBytes(dbSizeInUse)} in use`;
        log(`${endpoint}: ${sizes}${isLeader ? ", leader" : ""}`);
      }
      log(`1. Compact up to revision ${revision}: earlier values can no longer be read or restored.`);
      log("2. Defragment the members in this order.");
      log(`3. Disarm the alarm if each database then takes less than ${share}% of its quota.`);
      if (flags.bool("dry-run")) {
        printer.print("report", { text: "", json: { dryRun: true, revision, members: plan } });
        return;
      }
      if (shouldConfirm(context) && !(await isConfirmed(io, "Continue?"))) {
        throw exitSilently(ERROR, "nothing was changed");
      }
      await compact(connected, revision);
      log(`compacted up to revision ${revision}`);
      const defragmented = await defragmentSequentially(context, connected, { chosen: members, members, log });
      for (const { endpoint, afterBytes } of defragmented) {
        const quota = plan.find((member) => member.endpoint === endpoint)?.quota ?? 0;
        if (afterBytes * 100 < share * quota) continue;
        throw new ExitError(
          ERROR,
          `${endpoint} still takes ${humanBytes(afterBytes)} of ${humanBytes(quota)}: the alarm ` +
            "remains. Delete keys (`etcdctl space` shows where they are) or raise --quota-backend-bytes, and run this again",
        );
      }
      for (const alarm of raised) await disarm(connected, alarm);
      printer.print("report", {
        text: "disarmed the alarm: writes are accepted again\n",
        json: { revision, members: plan, defragmented, disarmed: raised.length },
      });
    });

async function compact({ client }: Connected, revision: number): Promise<void> {
  try {
    await client.call(KV.methods.compact, { revision, physical: true }, { timeoutMs: REWRITE_TIMEOUT_MS });
  } catch (error) {
    if (errorText(error) !== COMPACTED) throw error;
  }
}

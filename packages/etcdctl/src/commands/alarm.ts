import { badArgs } from "@etcd-ts/cli";
import type { AlarmMember } from "@etcd-ts/client/wire";
import { disarm, listAlarms } from "../members/alarms.ts";
import { command } from "../context.ts";

export const alarm = () =>
  command("alarm", "<subcommand>")
    .group("Cluster", 7)
    .summary("Manage alarms")
    .examples("etcdctl alarm list", "etcdctl alarm disarm")
    .subcommands(alarmDisarm(), alarmList());

/** Disarms the active alarms one by one and prints them. */
const alarmDisarm = () =>
  command("disarm")
    .summary("Disarm all alarms")
    .examples("etcdctl alarm disarm")
    .run(async (context, args) => {
      if (args.length > 0) throw badArgs("alarm disarm command accepts no arguments");
      await using connected = await context.connect();
      const { alarms: raised } = await listAlarms(connected);
      const alarms: AlarmMember[] = [];
      for (const alarm of raised) alarms.push(...(await disarm(connected, alarm)).alarms);
      connected.printer.print("alarm", { header: undefined, alarms });
    });

const alarmList = () =>
  command("list")
    .readsOnly()
    .summary("List all alarms")
    .examples("etcdctl alarm list")
    .run(async (context, args) => {
      if (args.length > 0) throw badArgs("alarm list command accepts no arguments");
      await using connected = await context.connect();
      connected.printer.print("alarm", await listAlarms(connected));
    });

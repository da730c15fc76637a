import { badArgs, ERROR, exitSilently, flag, writeLine } from "@etcd-ts/cli";
import { Maintenance } from "@etcd-ts/client/wire";
import { command } from "../../context.ts";
import { errorText } from "../../errors.ts";
import { runEtcdutl } from "../../etcdutl.ts";
import { chosenEndpoints } from "../endpoint.ts";
import { defragmentByPlan } from "./plan.ts";

const PLAN_FLAGS = ["when", "pause", "move-leader", "dry-run"] as const;

export const defrag = () =>
  command("defrag")
    .summary("Defragment members and release disk space")
    .descriptionLines(
      "A member of etcd 3.5 does not answer while it is defragmented. With",
      "--when, --pause, --move-leader or --dry-run, the command first checks that",
      "all voters answer, and checks again before each one. It defragments the",
      "leader last, waits for each member to catch up with the others, and skips",
      "learners. These flags require --cluster.",
      "A rule compares free, used or size with bytes (200MiB, 1GB) or a percentage.",
      "For free and used, 100% is the database size; for size, it is the quota.",
    )
    .examples(
      "etcdctl defrag",
      "etcdctl defrag --cluster",
      "etcdctl defrag --cluster --dry-run",
      "etcdctl defrag --cluster --when 'free > 200MiB && free > 30%'",
    )
    .flags(
      flag.bool("cluster", "use the client URLs of all members"),
      flag.string("data-dir", "defragment the data directory of a stopped member instead", { isPath: true }),
      flag.string("when", "defragment only members that match this rule", { isExtra: true }),
      flag.duration("pause", "time to wait between two members", { isExtra: true }),
      flag.bool("move-leader", "transfer leadership before the leader is defragmented", { isExtra: true }),
      flag.bool("dry-run", "only print the plan and the space that it frees", { isExtra: true }),
    )
    .run(async (context) => {
      const { flags, io } = context;
      const dataDir = flags.string("data-dir");
      if (PLAN_FLAGS.some((name) => flags.changed(name))) {
        if (dataDir !== "" || !flags.bool("cluster"))
          throw badArgs(`--${PLAN_FLAGS.join(", --")} are only for --cluster`);
        return defragmentByPlan(context);
      }
      if (dataDir !== "") {
        io.err.write("Use `etcdutl defrag` instead. The --data-dir is going to be decomissioned in v3.6.\n\n");
        return runEtcdutl(context, ["defrag", "--data-dir", dataDir]);
      }
      let hasFailed = false;
      const endpoints = await chosenEndpoints(context);
      await using connected = await context.connect({ endpoints });
      const { client, timeoutMs } = connected;
      for (const endpoint of endpoints) {
        try {
          await client.call(Maintenance.methods.defragment, {}, { timeoutMs, endpoint: endpoint.trim() });
          writeLine(io.out, `Finished defragmenting etcd member[${endpoint}]`);
        } catch (error) {
          writeLine(io.err, `Failed to defragment etcd member[${endpoint}] (${errorText(error)})`);
          hasFailed = true;
        }
      }
      if (hasFailed) throw exitSilently(ERROR, "an endpoint could not be defragmented");
    });

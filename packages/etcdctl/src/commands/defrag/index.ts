import { badArgs, flag, longDuration, report, shellCommand, warning } from "@etcd-ts/cli";
import { comparisonsWithoutUnit, parseRule, type Rule } from "@etcd-ts/formats/defrag-rule";
import { warnOfSeveralClusters } from "../../cluster/identity.ts";
import { metricsFlag } from "../../cluster/member-metrics.ts";
import { type CommandContext, command } from "../../context.ts";
import { runEtcdutl } from "../../etcdutl.ts";
import { moveLeaderFlag } from "../../maintenance/turn.ts";
import { defragmentEndpoints } from "./plain.ts";
import { defragmentByPlan } from "./plan.ts";

const PLAN_FLAGS = ["when", "pause", "move-leader", "dry-run"] as const;

export const defrag = () =>
  command("defrag")
    .prints("report")
    .group("Cluster", 9)
    .longJob()
    .summary("Defragment members and release disk space")
    .descriptionLines(
      "An etcd 3.5 member does not answer while it is defragmented, so --cluster",
      "waits until one member has finished, even after a timeout. With --when,",
      "--pause, --move-leader or --dry-run, the command also checks before each",
      "member that all voters answer, and waits for compactions and snapshot",
      "downloads. It then defragments the leader last, and skips learners. These",
      "flags apply to the members in --endpoints, unless you add --cluster. Without",
      "it, a voter that is out of reach only has to be connected to its peers.",
      "With these flags, an etcd leader transfers leadership before a long turn, so",
      "that leases can be renewed. It stays the leader if a lease has a TTL of over",
      "5 minutes, because a new leader restarts every TTL.",
      "A rule compares free, used or size with bytes (200MiB, 1GB) or a percentage.",
      "For free and used, 100% is the database size; for size, it is the quota.",
    )
    .examples(
      "etcdctl defrag",
      "etcdctl defrag --cluster",
      "etcdctl defrag --cluster --dry-run",
      "etcdctl defrag --cluster --when 'free > 200MiB && free > 30%'",
      "etcdctl defrag --when 'free > 30%'",
    )
    .flags(
      flag.bool("cluster", "use the client URLs of all members"),
      flag.string("data-dir", "defragment the data directory of a stopped member instead", { isPath: true }),
      flag.string("when", "defragment only members that match this rule", { isExtra: true }),
      longDuration("pause", "time to wait between two members", { isExtra: true }),
      moveLeaderFlag(),
      flag.bool("dry-run", "only print the plan and the space that it frees", { isExtra: true }),
      metricsFlag(),
    )
    .run(async (context) => {
      const { flags, io } = context;
      const dataDir = flags.string("data-dir");
      if (PLAN_FLAGS.some((name) => flags.changed(name))) {
        if (dataDir !== "")
          throw badArgs(`--${PLAN_FLAGS.join(", --")} are only for running members`, planAdvice(context));
        const rule = flags.changed("when") ? ruleOf(flags.string("when")) : () => true;
        for (const text of comparisonsWithoutUnit(flags.string("when")))
          report(io.err, warning(`the number in \`${text}\` counts as bytes. Add a unit, as in 80% or 200MiB.`));
        return defragmentByPlan(context, rule);
      }
      if (flags.changed("metrics-urls")) throw badArgs(`--metrics-urls needs one of --${PLAN_FLAGS.join(", --")}`);
      if (dataDir !== "") {
        io.err.write("Use `etcdutl defrag` instead. The --data-dir is going to be decomissioned in v3.6.\n\n");
        return runEtcdutl(context, ["defrag", "--data-dir", dataDir]);
      }
      if (flags.bool("cluster")) await warnOfSeveralClusters(context);
      await defragmentEndpoints(context);
    });

function ruleOf(text: string): Rule {
  try {
    return parseRule(text);
  } catch (error) {
    throw badArgs(`--when: ${(error as Error).message}`);
  }
}

/** Returns the user's command as it works for a stopped member. */
function planAdvice({ flags }: CommandContext): string {
  const dryRun = flags.bool("dry-run") ? ["--dry-run"] : [];
  return shellCommand(["etcdutl", "defrag", `--data-dir=${flags.string("data-dir")}`, ...dryRun]);
}

import { badArgs, flag, longDuration, report, shellCommand, warning } from "@etcd-ts/cli";
import { comparisonsWithoutUnit, parseRule, type Rule } from "@etcd-ts/formats/defrag-rule";
import { warnOfSeveralClusters } from "../../members/identity.ts";
import { metricsFlag } from "../../members/member-metrics.ts";
import { type CommandContext, command } from "../../context.ts";
import { runEtcdutl } from "../../etcdutl.ts";
import { moveLeaderFlag } from "../../maintenance/turn.ts";
import { refuseNamedMember } from "./operands.ts";
import { defragmentEndpoints } from "./plain.ts";
import { defragmentByPlan } from "./plan.ts";
import { previewEndpoints } from "./preview.ts";

/** Each of these turns on the health checks. */
const PLAN_FLAGS = ["when", "pause", "move-leader"] as const;
const ONLINE_FLAGS = [...PLAN_FLAGS, "dry-run"] as const;

export const defrag = () =>
  command("defrag")
    .prints("report")
    .group("Cluster", 9)
    .longJob()
    .summary("Defragment members and release disk space")
    .descriptionLines(
      "An etcd 3.5 member does not answer while it is defragmented, so --cluster",
      "waits until one member has finished. Unless you set --command-timeout, each",
      "member may take an hour. With --when, --pause or --move-leader, the command",
      "also checks before each member that all voters answer, and waits for",
      "compactions and snapshot downloads. It then defragments the leader last, and",
      "skips learners. These flags apply to the members in --endpoints, unless you",
      "add --cluster. Without it, a voter that is out of reach only has to be",
      "connected to its peers.",
      "With these flags, an etcd leader transfers leadership before a long turn, so",
      "that leases can be renewed. It stays the leader if a lease has a TTL of over",
      "5 minutes, because a new leader restarts every TTL.",
      "This command needs only endpoints. If clients must not wait for a member, use",
      "`etcdctl cluster defrag`, which stops each member in turn over SSH.",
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
      flag.bool("dry-run", "only print what the same command would do, and the space that it would free", {
        isExtra: true,
      }),
      metricsFlag(),
    )
    .run(async (context, args) => {
      const { flags, io } = context;
      const dataDir = flags.string("data-dir");
      const hasOnlineFlag = ONLINE_FLAGS.some((name) => flags.changed(name));
      if (hasOnlineFlag && dataDir !== "")
        throw badArgs(`--${ONLINE_FLAGS.join(", --")} are only for running members`, planAdvice(context));
      if (dataDir === "") await refuseNamedMember(context, args);
      if (PLAN_FLAGS.some((name) => flags.changed(name))) {
        const rule = flags.changed("when") ? ruleOf(flags.string("when")) : () => true;
        for (const text of comparisonsWithoutUnit(flags.string("when")))
          report(io.err, warning(`the number in \`${text}\` counts as bytes. Add a unit, as in 80% or 200MiB.`));
        return defragmentByPlan(context, rule);
      }
      if (flags.changed("metrics-urls") && !hasOnlineFlag)
        throw badArgs(`--metrics-urls needs one of --${ONLINE_FLAGS.join(", --")}`);
      if (dataDir !== "") {
        io.err.write("Use `etcdutl defrag` instead. The --data-dir is going to be decomissioned in v3.6.\n\n");
        return runEtcdutl(context, ["defrag", "--data-dir", dataDir]);
      }
      if (flags.bool("cluster")) await warnOfSeveralClusters(context);
      await (flags.bool("dry-run") ? previewEndpoints : defragmentEndpoints)(context);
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

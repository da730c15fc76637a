import {
  badArgs,
  flag,
  keyText,
  longDuration,
  prefixFlags,
  report,
  terminalText,
  toBytes,
  warning,
} from "@etcd-ts/cli";
import { Cluster } from "@etcd-ts/client/wire";
import { sleep } from "@etcd-ts/client/internal";
import { type Connected, command } from "../../context.ts";
import { isRefused } from "../../errors.ts";
import { prefixRange } from "../../args/keys.ts";
import { type Observer, openObserver } from "../../members/observer.ts";
import { explainedFailure } from "../../failure/outage.ts";
import { findTargets, type Target } from "../../members/targets.ts";
import { reportLines, type View } from "./layout.ts";
import { showLive } from "./live.ts";
import { Poller } from "./poller.ts";
import { type Order, refresher, type State, viewOf } from "./refresher.ts";
import { WriteSampler } from "./writes.ts";

const INTERVAL_MS_MIN = 500;
const STATUS_TIMEOUT_MS = 1_000;

export const top = () =>
  command("top", "[options] [prefix]")
    .group("Cluster", 3)
    .readsOnly()
    .summary("Show what a cluster is doing, live")
    .descriptionLines(
      "Shows requests by method and writes by prefix. For each member, shows the",
      "apply lag, read latency, database size and watchers, and the last minute's",
      "99th percentiles of WAL fsync, database commit and peer round-trip time.",
      "~ marks a percentile that covers the whole time since the member started.",
      "Keys: q quits; w, b and n sort by writes, bytes and name.",
      "Writes are counted with a watch on all keys or on a prefix. The watch also",
      "transfers the values, up to about 1 MB per refresh; --writes=false",
      "disables it. Without a terminal, prints one report.",
    )
    .examples("etcdctl top", "etcdctl top /registry/ --depth=2", "etcdctl top --once --interval=10s -w json")
    .completes("key")
    .extra()
    .flags(
      longDuration("interval", "time between two refreshes; at least 500ms", { default: "2s" }),
      flag.bool("once", "print one report after one interval"),
      flag.bool("writes", "count writes by prefix, using a watch", { default: "true" }),
      ...prefixFlags(),
    )
    .run(async (context, [prefix = "", ...surplus]) => {
      const { flags, io } = context;
      if (surplus.length > 0) throw badArgs("top takes at most one prefix");
      const intervalMs = flags.milliseconds("interval");
      if (intervalMs < INTERVAL_MS_MIN) throw badArgs("--interval must be at least 500ms");
      context.prepare();
      const printer = await context.printer();
      printer.require("report");
      const observer = await openObserver(context, context.connectFully);
      await using connected = observer.connected;
      const targets = await findMembers(observer, (line) => io.err.write(`${line}\n`));
      // Use all voters as endpoints, so that the watch can fail over to another one.
      connected.client.setEndpoints(
        targets.flatMap(({ member, endpoint }) => (member?.isLearner ? [] : (endpoint ?? []))),
      );
      const root = toBytes(prefix);
      using sampler = flags.bool("writes") ? new WriteSampler(connected.client, prefixRange(root)) : undefined;
      const refresh = refresher(io, new Poller(io, connected, targets), sampler);
      const viewBy = (state: State, order: Order): View => viewOf(state, { flags, root, order });
      if (
        printer.isForPeople &&
        !printer.isTable &&
        io.out.isTerminal &&
        io.env["TERM"] !== "dumb" &&
        !flags.bool("once")
      ) {
        return await showLive(context, intervalMs, refresh, viewBy);
      }
      await refresh();
      await sleep(intervalMs);
      const last = viewBy(await refresh(), "writes");
      const text = reportLines(last).map((line) => `${line.text}\n`);
      printer.print("report", { text: text.join(""), json: reportJson(last) });
      if (last.report.ratesProblem) report(io.err, warning(last.report.ratesProblem));
    });

/** @throws an error of the client if no endpoint answers */
export async function findMembers(
  { connected, loginError }: Observer<Connected>,
  warn: (line: string) => void = () => {},
): Promise<readonly Target[]> {
  const { client, timeoutMs } = connected;
  await client
    .call(Cluster.methods.memberList, { linearizable: false }, { timeoutMs })
    .catch(async (error: unknown) => {
      throw await explainedFailure(connected, isRefused(error) ? (loginError ?? error) : error);
    });
  const targets = await findTargets(client, STATUS_TIMEOUT_MS);
  for (const { name, twin } of targets) if (twin) warn(terminalText(`Warning: ${name} is not shown: it ${twin}`));
  return targets.filter(({ member }) => member);
}

/** Returns the report without the data that only the screen shows. */
const reportJson = ({ report, leases, prefixes, problem }: View) => ({
  leader: report.leader,
  quorumProblem: report.quorumProblem,
  revision: report.revision,
  leases,
  alarms: report.alarms,
  members: report.members.map(({ outage, ...member }) => ({ ...member, problem: outage?.problem })),
  methods: report.methods,
  ratesProblem: report.ratesProblem,
  writes: prefixes?.map(({ prefix, sums: [writesPerSecond = 0, bytesPerSecond = 0] }) => ({
    prefix: keyText(prefix),
    writesPerSecond,
    bytesPerSecond,
  })),
  writesProblem: problem,
});

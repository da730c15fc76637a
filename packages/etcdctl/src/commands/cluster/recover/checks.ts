// Decides which data `cluster recover` may use. It stops wherever a fact shows a way that loses less.
import { commandLine, type Report, type SalvageAnswer, sentence } from "@etcd-ts/cli";
import { HostError } from "../../../hosts/steps.ts";
import { isOld, plannedFlag } from "../restore/member.ts";
import {
  absentText,
  addressesOf,
  isServing,
  type Outage,
  type FoundCluster,
  votersLeftOut,
} from "../diagnosis/examine.ts";
import { CHOOSE, choicesOf, stepsReport } from "../diagnosis/report.ts";
import type { Preview } from "../restore/plan.ts";
import type { Salvage } from "../common/state-files.ts";
import type { Invocation } from "../common/invocation.ts";

/** Something that a person may accept, and --yes may not. */
export interface Objection {
  readonly fact: string;
  readonly betterWay: Report;
  /** Comes before "Go on?". */
  readonly condition: string;
}

/** @param from the value of --from, or empty @throws HostError unless the data to go on with is known */
export function chooseSide({ hosts, sides }: Outage, from: string, invocation: Invocation): FoundCluster {
  const machines = hosts.map(({ machine }) => machine);
  const unread = hosts.find((each) => each.unread);
  if (unread?.unread) {
    const others = machines.filter((each) => each !== unread.machine);
    const without = others.length > 0 && [
      sentence("Or give up its data, stop etcd there for good, and run:"),
      commandLine(invocation.with({ command: "recover", hosts: others })),
    ];
    throw new HostError(
      unread.unread.message,
      unread.unread.details,
      sentence("It may have the newest data, so fix that first."),
      without,
    );
  }

  const [first] = sides;
  if (!first || !(first.hasKeys || first.hasLeader || first.hasQuorum || from !== "")) {
    const restore = commandLine(invocation.with({ command: "restore", hosts: machines }));
    throw new HostError(
      "none of these hosts has keys",
      sentence("If no other host has any, restore your latest snapshot:"),
      restore,
    );
  }
  if (from === "" && sides.length === 1) return first;
  const chosen = sides.find((side) => side.hosts.some(({ machine }) => machine.address === from));
  if (chosen) return chosen;
  throw new HostError(
    from === "" ? `${sides.length} clusters have keys` : `${from} is not among the hosts that have keys`,
    sides.length > 1 && sentence(CHOOSE),
    stepsReport(choicesOf(sides, hosts, invocation)),
  );
}

/** @throws HostError if the cluster could go on beside the recovered one */
export function requireLost(side: FoundCluster, { hosts, sides }: Outage, invocation: Invocation): void {
  if (side.hasLeader) {
    const rivals = sides.filter((other) => other !== side).flatMap((other) => other.hosts);
    const [out] = hosts.filter((each) => !side.hosts.includes(each) || !isServing(each));
    const aside = `To give up the other keys, stop etcd on ${addressesOf(rivals)}, and rename the directory \`member\` in its data directory, as well as any separate WAL directory. `;
    const needsJoin = out && (!side.hosts.includes(out) || out.copy?.problem !== undefined);
    throw new HostError(
      `the cluster of ${addressesOf(side.hosts)} has a leader, so it needs no recovery`,
      sentence(
        `${rivals.length > 0 ? aside : ""}${needsJoin ? "Then join each host that is out, as in:" : "To see what is missing, run:"}`.replace(
          /^Then join/,
          "Join",
        ),
      ),
      commandLine(
        needsJoin
          ? invocation.with({ command: "join", hosts: [out.machine] })
          : invocation.with({ command: "doctor", hosts: hosts.map(({ machine }) => machine) }),
      ),
    );
  }

  const answering = votersLeftOut(side).filter(({ answers }) => answers);
  if (answering.length === 0) return;
  throw new HostError(
    `the recovery would leave out voters that still answer: ${absentText(answering)}`,
    sentence(
      "They may have newer data, and could go on beside the recovered cluster. List their hosts too, or stop etcd there for good.",
    ),
  );
}

export function objectionToQuorum({ hasQuorum, hosts }: FoundCluster, invocation: Invocation): Objection | undefined {
  if (!hasQuorum) return undefined;
  const intact = hosts.filter(({ copy }) => copy?.problem === undefined);
  return {
    fact: `${addressesOf(intact)} ${intact.length === 1 ? "has" : "have"} the intact data of a quorum`,
    betterWay: [
      sentence("A start loses nothing, and keeps the members' IDs, the history and the leases:"),
      commandLine(invocation.with({ command: "restart", hosts: intact.map(({ machine }) => machine) })),
    ],
    condition: "Recover only if those members cannot start, as after a change of all addresses.",
  };
}

/** Returns whether the hosts have accepted writes since an interruption, which its snapshot would now discard. */
export function hasAcceptedWrites({ plan, targets }: Preview, salvage: Salvage): boolean {
  const old = targets.filter(isOld);
  // A start applies the end of the WAL, so an old member may reach the snapshot's revision without a new write.
  const hasOldWrites = old.some(
    ({ machine, name }) => (machine.data.revision ?? 0) > Math.max(salvage.revision, salvage.revisions[name] ?? 0),
  );

  // The restored cluster has served, and has then lost so many disks that those members could outvote its writes.
  const restoredRevision = (plan.snapshotData.revision ?? 0) + Number(plannedFlag(plan.anyMachine, "bump-revision"));
  const hasNewWrites = targets.some((each) => !isOld(each) && (each.machine.data.revision ?? 0) > restoredRevision);
  return hasOldWrites || (hasNewWrites && 2 * old.length >= targets.length);
}

/** That a killed member's last entries may not have been committed loses nothing, because the snapshot keeps them. */
export function objectionToLoss(
  salvaged: SalvageAnswer,
  { source, hosts }: FoundCluster,
  file: string,
  invocation: Invocation,
): Objection | undefined {
  const { address } = source.machine;
  const { verdict, isOnlyUncommitted, v2Keys, loss, doubts } = salvaged;
  if (v2Keys === 0 && (verdict === "complete" || isOnlyUncommitted)) return undefined;
  const betterWay =
    v2Keys > 0
      ? "Only etcd's --force-new-cluster keeps keys of the v2 API: see docs/operating/recovery.md of etcd-ts."
      : `Compare ${file} with your latest backup, as with \`etcdutl diff\`, and restore the better one with \`etcdctl cluster restore\`.`;
  const others = v2Keys > 0 ? [] : hosts.filter((each) => each !== source).map(({ machine }) => machine);
  return {
    fact: `a snapshot of the newest data, on ${address}, may lack keys`,
    betterWay: [
      sentence(loss),
      doubts.slice(0, 5).map((doubt) => sentence(doubt, { lead: "- " })),
      sentence(betterWay),
      others.length > 0 && [
        sentence(
          `The other hosts may have those keys, but lack the last writes of ${address}. To use their data, run:`,
        ),
        commandLine(invocation.with({ command: "recover", hosts: others })),
      ],
    ],
    condition: "Keys may be missing or outdated afterwards.",
  };
}

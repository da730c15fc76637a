// Chooses the one step that ends an outage, or leads on, and that loses least.
import type { Report } from "@etcd-ts/cli";
import type { Operand } from "../../../hosts/machine.ts";
import { hostOf } from "../../../hosts/patroni.ts";
import {
  absentText,
  addressesOf,
  isServing,
  type Outage,
  type HostState,
  type FoundCluster,
  votersLeftOut,
} from "./examine.ts";
import { CHOOSE, choicesOf } from "./report.ts";
import { idOf } from "../common/members.ts";
import { PLAN } from "../common/state-files.ts";
import type { Invocation } from "../common/invocation.ts";

export interface Step {
  readonly kind:
    | "none"
    | "make room"
    | "fix"
    | "restart"
    | "join"
    | "choose"
    | "recover"
    | "restore"
    | "reach"
    | "alarm";
  readonly parts: readonly { readonly text: string; readonly command?: readonly string[] }[];
  readonly details?: Report;
}

export interface Facts extends Outage {
  /** All that were typed. */
  readonly operands: readonly Operand[];
  /** The hosts that were reached, and whose disk has no room for a start. */
  readonly full: readonly string[];
  /** The hosts with a cause that the operator must fix, or that could not be examined. */
  readonly blocked: readonly string[];
  /** The hosts that were not reached. */
  readonly unreached: readonly Operand[];
  /** The hosts whose etcd has exited with an error. */
  readonly exited: readonly string[];
  /** The hosts whose etcd has exited because its log lacks entries that it had acknowledged. */
  readonly rolledBack: readonly string[];
  /** The hosts whose systemd needs a reload, so that their next start is unknown. */
  readonly notLoaded: readonly string[];
  /** The command that was interrupted, or still runs, after it has kept its plan. */
  readonly unfinished: "recover" | "restore" | undefined;
  readonly invocation: Invocation;
  /** Returns a command for a cluster that serves. */
  etcdctl(...args: string[]): string[];
}

const machinesOf = (hosts: readonly HostState[]) => hosts.map(({ machine }) => machine);
const step = (kind: Step["kind"], text: string, command: readonly string[]): Step => ({
  kind,
  parts: [{ text, command }],
});

/** Returns whether a host has its member's data, so that a start is all that it needs. */
function canStart(seen: HostState, { hosts, hasLeader, members }: FoundCluster, { rolledBack }: Facts): boolean {
  const { machine, copy } = seen;
  if (!hosts.includes(seen) || rolledBack.includes(machine.address)) return false;
  if (isServing(seen)) return true;
  // A member that was down has not heard of its removal.
  const current = hosts.find(isServing)?.view?.members ?? members;
  const isRemoved = hasLeader && !current.some(({ id }) => id === idOf(machine));
  return !isRemoved && (copy?.problem === undefined || copy.problem === "learner");
}

function withLeader(side: FoundCluster, facts: Facts): Step {
  const { invocation, operands, unreached, notLoaded, etcdctl } = facts;
  const lost = facts.hosts.find((seen) => !canStart(seen, side, facts));
  if (lost) {
    const { address, runner } = lost.machine;
    const node = side.hosts.find(({ machine }) => machine.runner.stepsToAdd)?.machine;
    if (node && !runner.unit.isLoaded)
      return {
        kind: "join",
        parts: [{ text: `${address} is no node of Kubernetes any more.` }],
        details: node.runner.stepsToAdd?.(node.address),
      };
    return step(
      "join",
      `Give ${address} the cluster's data. That loses nothing, and keeps what it has:`,
      invocation.with({ command: "join", hosts: [lost.machine] }),
    );
  }
  if (side.alarms.includes("NOSPACE")) return step("alarm", "End the alarm NOSPACE:", etcdctl("space", "recover"));
  if (side.alarms.length > 0)
    return step("alarm", "Find the member whose data differs:", etcdctl("doctor", "--hashes"));

  const down = side.absent.filter((each) => !isServing(each));
  if (down.length > 0) {
    const text = `The cluster serves without ${absentText(down)}. Bring that host back, and look again. If it is gone for good, give its successor to \`etcdctl cluster join\`:`;
    return step("reach", text, invocation.with({ command: "doctor", hosts: withAbsent(side, facts) }));
  }
  if (unreached.length > 0 || side.absent.length > 0)
    return step(
      "reach",
      "All members serve. To see whether all would start again, make the login work on each, and run:",
      invocation.with({ command: "doctor", hosts: withAbsent(side, facts) }),
    );
  if (notLoaded.length > 0)
    return step(
      "fix",
      `All members serve. To see whether all would start again, reload systemd on ${notLoaded.join(", ")}, and run:`,
      invocation.with({ command: "doctor", hosts: operands }),
    );
  return {
    kind: "none",
    parts: [{ text: `${operands.length === 1 ? "The member serves" : "All members serve"}, and would start again.` }],
  };
}

/** Hosts that were not reached are presumably those of the absent members. Otherwise their peer URLs name them. */
const withAbsent = ({ absent }: FoundCluster, { operands, unreached }: Facts): Pick<Operand, "text" | "address">[] => [
  ...operands,
  ...(unreached.length > 0
    ? []
    : absent.map(({ member }) => hostOf(member.peerURLs[0] ?? member.name)).map((text) => ({ text, address: text }))),
];

function withoutLeader(side: FoundCluster, facts: Facts): Step {
  const { invocation, hosts } = facts;
  const leftOut = votersLeftOut(side);
  const answering = leftOut.filter(({ answers }) => answers);
  if (answering.length > 0)
    return step(
      "reach",
      `${absentText(answering)} still runs. Make the login and the links work there, and look again:`,
      invocation.with({ command: "doctor", hosts: withAbsent(side, facts) }),
    );

  const recover = invocation.with({ command: "recover", hosts: machinesOf(hosts) });
  const source = `the newest data, which is on ${side.source.machine.address}`;
  if (leftOut.length === 0)
    return step("recover", `Too few members have their data. Recover the cluster from ${source}:`, recover);
  const text =
    `There is no quorum without ${absentText(leftOut)}. Bring those hosts back if you can, because that loses nothing. ` +
    `Only if they are gone for good, and etcd cannot start there, recover the cluster from ${source}:`;
  return step("recover", text, recover);
}

function finishingStep(name: "recover" | "restore", { invocation, operands }: Facts): Step {
  const text = `A \`cluster ${name}\` is not finished, so do not start etcd by hand.`;
  if (name === "recover")
    return step(name, `${text} Unless it still runs, repeat it:`, invocation.with({ command: name, hosts: operands }));
  return step(
    name,
    `${text} If it is long past, delete ${PLAN} on each host, and look again. Otherwise, unless it still runs, repeat it with the same snapshot and flags:`,
    invocation.with({ command: name, hosts: operands }),
  );
}

/** Hosts that were not examined may have founded another cluster with the old IDs, on empty disks. */
function peersMayHaveLostData({ absent, hosts, source }: FoundCluster): boolean {
  const revisions = absent.filter(isServing).map(({ status }) => status?.revision ?? 0);
  return revisions.length > 0 && !hosts.some(isServing) && Math.max(...revisions) < (source.machine.data.revision ?? 0);
}

export function nextStep(facts: Facts): Step {
  const { hosts, sides, full, blocked, operands, unreached, unfinished, invocation } = facts;
  const [side] = sides;
  const idle =
    side && sides.length === 1 ? hosts.filter((seen) => !isServing(seen) && canStart(seen, side, facts)) : [];
  const voterCount = side?.members.filter(({ isLearner }) => !isLearner).length ?? 0;
  const startable =
    side?.hosts.filter((seen) => canStart(seen, side, facts) && seen.copy?.problem !== "learner").length ?? 0;
  const running = side ? votersLeftOut(side).filter(({ answers }) => answers).length : 0;
  const startHelps = idle.length > 0 && (side?.hasLeader || 2 * (startable + running) > voterCount);
  // Those that run may only be waiting for the others, and the cluster could not spare them afterwards.
  const stopped = idle.filter(({ machine }) => !machine.data.isRunning);
  const toStart = stopped.length > 0 ? stopped : idle;
  const restart = invocation.with({ command: "restart", hosts: machinesOf(toStart) });
  const isDoubtful = side !== undefined && peersMayHaveLostData(side);
  const then =
    startHelps && !unfinished && !isDoubtful ? restart : invocation.with({ command: "doctor", hosts: operands });

  if (full.length > 0)
    return step("make room", `Make room on ${full.join(", ")}, but delete nothing below \`member\`. Then run:`, then);
  if (blocked.length > 0) return step("fix", `Fix what is listed for ${blocked.join(", ")}. Then run:`, then);
  if (unfinished) return finishingStep(unfinished, facts);
  if (isDoubtful)
    return step(
      "reach",
      `${absentText(side.absent.filter(isServing))} serve a lower revision than ${side.source.machine.address} has, so they may have lost their data. Make the login work there, and look at all hosts:`,
      invocation.with({ command: "doctor", hosts: withAbsent(side, facts) }),
    );
  if (sides.length > 1)
    return {
      kind: "choose",
      parts: [{ text: `${sides.length} clusters have keys. ${CHOOSE}` }, ...choicesOf(sides, hosts, invocation)],
    };

  // An empty cluster must not pass for the one that the missing hosts may have.
  const isEmpty = !side || (!side.hasKeys && !side.hasLeader && !side.hasQuorum);
  if (unreached.length > 0 && (!side?.hasKeys || hosts.length === 0))
    return step(
      "reach",
      `No keys were found. Make the login work on ${unreached.map(({ address }) => address).join(", ")}, and look again. If those are gone for good, restore a backup with \`etcdctl cluster restore\`:`,
      invocation.with({ command: "doctor", hosts: operands }),
    );
  if (!side || isEmpty)
    return step(
      "restore",
      "None of these hosts has keys. If no disk is left to mount, restore your latest snapshot:",
      invocation.with({ command: "restore", hosts: operands }),
    );

  if (startHelps) {
    const hasExited = toStart.some(({ machine }) => facts.exited.includes(machine.address));
    const cure = side.hasLeader ? "give that host to `etcdctl cluster join`" : "use `etcdctl cluster recover`";
    const ifNot = hasExited ? ` If it exits again, and you cannot fix that error, ${cure}.` : "";
    return step("restart", `Start etcd again on ${addressesOf(toStart)}.${ifNot} A start loses nothing:`, restart);
  }
  return side.hasLeader ? withLeader(side, facts) : withoutLeader(side, facts);
}

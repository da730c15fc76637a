// Words a diagnosis as the next step for the operator, with its command.
import { commandLine, type Report, sentence, terminalText } from "@etcd-ts/cli";
import type { ClusterAccess } from "../../../hosts/cluster-access.ts";
import { type Operand, parseOperand } from "../../../hosts/machine.ts";
import { hostOf } from "../../../members/member-urls.ts";
import type { HostOptions } from "../common/connect.ts";
import { idOf } from "../common/members.ts";
import { heldIn } from "../job/record.ts";
import { type Job, unlistedHosts } from "../job/state.ts";
import { type Choice, hostsWithMinorityHash, type Diagnosis, type Join, type Recover } from "./diagnose.ts";
import {
  type FoundCluster,
  type HostState,
  isRunning,
  machinesOf,
  missingVoters,
  type Outage,
  revisionOf,
} from "./facts.ts";
import { addressesOf, membersText, type Paragraph } from "./report.ts";
import { canStart, type Start } from "./start.ts";

export interface Step {
  /** These values are documented. */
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
  readonly parts: readonly Paragraph[];
}

export interface StepContext extends Pick<HostOptions, "operands" | "invocation"> {
  readonly outage: Outage;
  readonly access: ClusterAccess;
}

type Of<Kind> = Diagnosis & { readonly kind: Kind };

export const step = (kind: Step["kind"], text: string, command?: Paragraph["command"]): Step => ({
  kind,
  parts: [{ text, command }],
});

/** Hosts that were not examined are presumably those of the missing members. Otherwise their peer URLs name them. */
export function doctorCommand({ invocation, operands, outage }: StepContext): string[] {
  const missing = outage.unexamined.length > 0 ? [] : outage.clusters.flatMap((cluster) => cluster.missing);
  const names = [...new Set(missing.map(({ member }) => hostOf(member.peerURLs[0] ?? member.name)))];
  const isListed = ({ address }: Operand): boolean => operands.some((each) => each.address === address);
  const peers = machinesOf(outage.hosts).filter((machine) => !isListed(machine));
  const added = names.map((address): Pick<Operand, "text" | "address"> => ({ text: address, address }));
  return invocation.with({ command: "doctor", hosts: [...operands, ...peers, ...added] });
}

function accessText({ unexamined }: Outage): string {
  const failed = unexamined.map(({ operand }) => operand.address).join(", ");
  return failed ? `Fix SSH access to ${failed}, and run:` : "Add the hosts of those members, and run:";
}

const endpointsOf = ({ hosts, missing, members }: FoundCluster, except: readonly HostState[] = []): string[] => {
  const voters = members.filter(({ isLearner }) => !isLearner).map(({ id }) => id);
  const own = hosts.filter((host) => !except.includes(host) && voters.includes(idOf(host.machine)));
  return [...own, ...missing].flatMap(({ status }) => (status?.leader === undefined ? [] : status.endpoint));
};

/** Returns whether the user's endpoints may lead to an etcd of another cluster. */
const hasForeignMember = (cluster: FoundCluster, { hosts }: Outage): boolean =>
  hosts.some((host) => isRunning(host) && !canStart(host, cluster));

/** Returns a step whose command calls etcd's API. @param text ends where "Run" would follow */
function callStep(kind: Step["kind"], text: string, cluster: FoundCluster, args: string[], context: StepContext): Step {
  const { access, invocation, outage } = context;
  if (!access.isLocal) return step(kind, `${text} Run ${access.laterLocation}:`, access.text(...args));
  const isClear = access.hasGivenEndpoints && !hasForeignMember(cluster, outage);
  return step(kind, `${text} Run:`, invocation.etcdctl(args, isClear ? undefined : endpointsOf(cluster)));
}

export const uncomparedText = ({ hosts, uncompared }: Start): string =>
  `The data on ${addressesOf(hosts.filter((host) => !isRunning(host)))} could not be compared with that of ${membersText(uncompared)}, whose host was not examined.`;

function startStep(start: Start, context: StepContext): Step {
  const { invocation, outage } = context;
  const { cluster, hosts, toStop, toCopy, uncompared } = start;
  if (uncompared.length > 0 && !cluster.hasLeader) {
    const risk = "If one of them was restored meanwhile, a start could overwrite its writes.";
    return step("reach", `${uncomparedText(start)} ${risk} ${accessText(outage)}`, doctorCommand(context));
  }

  const listed = outage.hosts.filter((host) => hosts.includes(host) || toStop.includes(host));
  const flags = cluster.hasLeader && toCopy.length > 0 ? ["--keep-copy"] : [];
  const endpoints = cluster.hasLeader && hasForeignMember(cluster, outage) ? endpointsOf(cluster) : [];
  const explicit = endpoints.length > 0 && { endpoints };
  const command = invocation.with({ command: "restart", hosts: machinesOf(listed), flags, ...explicit });

  const cure = cluster.hasLeader ? "replace that member with `etcdctl cluster join`" : "use `etcdctl cluster recover`";
  const sentences = [
    `Start etcd again on ${addressesOf(hosts)}.`,
    toStop.length > 0 &&
      `The command first stops etcd on ${addressesOf(toStop)}, which has lost its data, and could elect a member that lacks writes.`,
    toCopy.length > 0 &&
      `${addressesOf(toCopy)} may have writes that the other members lack, and a start may overwrite those, so the command first copies that data.`,
    uncompared.length > 0 && `${uncomparedText(start)} So the command compares their hashes after the start.`,
    toCopy.length + uncompared.length === 0 && "A start loses nothing.",
    `If etcd exits again, and you cannot fix its error, ${cure}.`,
  ];
  const text = sentences.filter(Boolean).join(" ");
  if (!start.mayBeServing) return step("restart", `${text} Run:`, command);

  const running = hosts.filter(isRunning);
  const stops: Paragraph = {
    text: `etcd is running on ${addressesOf(running)}, but does not answer. If no client can reach it either, stop it as root:`,
    details: running.map(({ machine }) =>
      commandLine(machine.runner.stopCommand, `  on ${terminalText(machine.address)}: `),
    ),
  };
  return { kind: "fix", parts: [stops, { text: `${text} Run:`, command }] };
}

function joinStep({ cluster, host, reason, replaces }: Join, { invocation }: StepContext): Step {
  const { address, runner } = host.machine;
  const node = cluster.hosts.find(({ machine }) => machine.runner.stepsToAdd)?.machine;
  if (node && !runner.unit.isLoaded) {
    const text = `${address} is not a Kubernetes node any more.`;
    return { kind: "join", parts: [{ text, details: node.runner.stepsToAdd?.(node.address) }] };
  }

  const explicit = replaces && {
    flags: reason === "learner" ? [] : ["--replace"],
    endpoints: endpointsOf(cluster, [host, ...hostsWithMinorityHash(cluster)]),
  };
  const command = invocation.with({ command: "join", hosts: [host.machine], ...explicit });

  const isUnproven =
    host.readError || (cluster.hosts.includes(host) && cluster.hosts.some(({ copy }) => copy?.isUnproven));
  const doubt = isUnproven ? "That host may have writes that the cluster lacks. " : "";
  const kept = "Its old data is kept on that host, but not merged";
  const texts: Readonly<Record<Join["reason"], string>> = {
    lost: `Replace the member on ${address}, with a copy of the cluster's data. ${doubt}${kept}:`,
    learner: `etcd accepts only one learner at a time, and a new member joins as one. So first promote ${address}, or else remove it:`,
    different: `The hash of ${address} differs from that of a majority. Replace that member. ${kept}:`,
    "damaged WAL": `Replace the member on ${address} before it stops. ${kept}:`,
  };
  return step("join", texts[reason], command);
}

function recoverStep({ cluster }: Recover, { invocation, outage }: StepContext): Step {
  const { address } = cluster.source.machine;
  const flags = outage.clusters.length > 1 ? [`--from=${address}`] : [];
  const command = invocation.with({ command: "recover", hosts: machinesOf(outage.hosts), flags });
  const recover = `recover the cluster from the newest data, which is on ${address}:`;
  const leftOut = missingVoters(cluster);
  if (leftOut.length > 0) {
    const text =
      `There is no quorum without ${membersText(leftOut)}. Bring those hosts back if you can, because they may have later writes. ` +
      `Only if they are gone for good, and etcd cannot start there, ${recover}`;
    return step("recover", text, command);
  }

  const moved = cluster.hosts.filter(({ newPeerUrls }) => newPeerUrls);
  if (outage.job?.phase !== "superseded" && outage.hosts.some(({ record }) => record?.isBlocked))
    return step(
      "recover",
      "A `cluster recover` is unfinished, and keeps etcd from starting. Unless it is still running, repeat it:",
      command,
    );
  if (moved.length > 0)
    return step(
      "recover",
      `Without a quorum, the member list cannot get the new addresses of ${addressesOf(moved)}. So ${recover}`,
      command,
    );
  if (outage.clusters.length > 1) return step("recover", `The other hosts join it once you ${recover}`, command);
  const cause =
    cluster.members.length === 1
      ? "The only member cannot start on its data"
      : "Too few members have intact data for a quorum";
  return step("recover", `${cause}, so ${recover}`, command);
}

function choiceParts({ cluster, next }: Choice, context: StepContext): Paragraph[] {
  const { hosts, clusters } = context.outage;
  const others = hosts.filter((host) => clusters.some((other) => other !== cluster && other.hosts.includes(host)));
  const intro =
    `To keep cluster ${clusters.indexOf(cluster) + 1}, on ${addressesOf(cluster.hosts)}, at revision ${revisionOf(cluster.source) ?? "?"}` +
    `${cluster.hasLeader ? ", which has a leader" : ""}, give up the writes that only ${addressesOf(others)} may have.`;
  return stepOf(next, context).parts.map((part, i) => (i > 0 ? part : { ...part, text: `${intro} ${part.text}` }));
}

function splitBrainStep(choices: readonly Choice[], context: StepContext): Step {
  const serving = choices.filter(({ cluster }) => cluster.hasLeader).length;
  const text =
    `Split brain: ${choices.length} clusters have keys, and each may have writes that another lacks. ` +
    `${serving > 1 ? "Several of them accept writes, so first stop the clients. " : ""}` +
    "A higher revision does not tell which one your clients need. Choose one. The data of all is kept.";
  return { kind: "choose", parts: [{ text }, ...choices.flatMap((choice) => choiceParts(choice, context))] };
}

function unexaminedStep({ reason, members }: Of<"unexamined">, context: StepContext): Step {
  const { outage } = context;
  const names = membersText(members);
  const access = accessText(outage);
  const texts: Readonly<Record<typeof reason, string>> = {
    "may have keys": `The newest data may be on a host that was not examined. If all disks are gone for good, restore a backup with \`etcdctl cluster restore\`. Otherwise: ${access}`,
    "still running": `${names} is still running, and may have newer data. Check its peer connectivity. ${access}`,
    behind: `${names} are behind these hosts, so they may have been restored, or have lost their data. ${access}`,
    down: `The cluster serves without ${names}. If that host is gone for good, run \`etcdctl cluster join\` on its replacement. Otherwise bring it back, and run:`,
    "not checked": `All members serve, but not all hosts were examined. ${access}`,
  };
  return step("reach", texts[reason], doctorCommand(context));
}

function alarmStep({ cluster, state }: Of<"alarm">, context: StepContext): Step {
  if (state === "full")
    return callStep("alarm", "The database has reached its quota.", cluster, ["space", "recover"], context);
  if (state === "resolved")
    return callStep(
      "alarm",
      "All voters have the same hash, so the alarm can be disarmed.",
      cluster,
      ["alarm", "disarm"],
      context,
    );
  const text =
    "No majority is known to have the same hash, so it is unknown which member is wrong. `doctor` says how to decide.";
  return callStep("alarm", text, cluster, ["doctor", "--hashes"], context);
}

function unreadableStep(unreadable: readonly HostState[], context: StepContext): Step {
  const others = context.outage.hosts.filter((host) => !unreadable.includes(host));
  const text = `The data on ${addressesOf(unreadable)} cannot be read, and may be the newest. Fix that, or to give it up, disable etcd there and leave out that host. Then run:`;
  return step(
    "fix",
    others.length > 0 ? text : `Fix what keeps the data on ${addressesOf(unreadable)} from being read. Then run:`,
    doctorCommand(context),
  );
}

/** Returns the listed hosts, and the job's other ones. One that could not be examined is left out, unless the job may have it. */
function hostsOf(job: Job, { operands, outage }: StepContext): Operand[] {
  const unlisted = unlistedHosts(job).map((text) => parseOperand(text, ""));
  const isIn = (all: readonly Operand[], { address }: Operand): boolean => all.some((each) => each.address === address);
  const unexamined = job.record.hosts ? outage.unexamined.map(({ operand }) => operand) : [];
  const listed = operands.filter((each) => !isIn(unexamined, each) || isIn(unlisted, each));
  return [...listed, ...unlisted.filter((each) => !isIn(listed, each))];
}

function finishRestoreStep(job: Job, context: StepContext): Step {
  const isBlocked = job.hosts.some(({ record }) => record?.isBlocked);
  const text = `A \`cluster restore\` is unfinished${isBlocked ? ", and keeps etcd from starting" : ""}. Unless it is still running, repeat it with the same snapshot and flags:`;
  const typed = job.record.restore;
  const command = context.invocation.with({ command: "restore", hosts: hostsOf(job, context), ...typed });
  return step("restore", text, command);
}

/** Adds the step that ends a job which has replaced no member, or which has finished, but still blocks other units. */
function withUnblock(next: Step, context: StepContext): Step {
  const { job, clusters } = context.outage;
  if (!job || job.phase === "irreversible" || job.phase === "superseded") return next;
  const command = context.invocation.with({ command: "unblock", hosts: hostsOf(job, context) });
  if (job.phase === "finished") {
    const held = [...new Set(job.hosts.flatMap(({ record }) => heldIn(record)))];
    const text = `All members serve, but an interrupted \`cluster ${job.command}\` still keeps ${held.join(", ")} from starting. Unless it is still running, end it:`;
    return next.kind === "none" && held.length > 0 ? step("fix", text, command) : next;
  }

  const callOff = "call it off, which starts the intact members that ran:";
  if (job.command === "recover" && clusters.length === 1 && clusters[0]?.hasLeader && next.kind !== "recover")
    return step(
      "fix",
      `A \`cluster recover\` is unfinished, but the cluster has a leader again. So ${callOff}`,
      command,
    );
  const text = `The unfinished \`cluster ${job.command}\` has replaced no member yet. You can also ${callOff}`;
  return { ...next, parts: [...next.parts, { text, command }] };
}

function stepOf(diagnosis: Diagnosis, context: StepContext): Step {
  const { invocation, operands, outage } = context;
  switch (diagnosis.kind) {
    case "healthy":
      return step(
        "none",
        `${operands.length === 1 ? "The member serves" : "All members serve"}, and the settings and certificates allow a restart. ` +
          "The database of a running member is not checked: `etcdctl doctor --hashes` compares the members' data, and `etcdutl verify` finds damage in a snapshot.",
      );
    case "start":
      return startStep(diagnosis, context);
    case "join":
      return joinStep(diagnosis, context);
    case "recover":
      return recoverStep(diagnosis, context);
    case "split brain":
      return splitBrainStep(diagnosis.choices, context);
    case "unexamined":
      return unexaminedStep(diagnosis, context);
    case "alarm":
      return alarmStep(diagnosis, context);
    case "unreadable":
      return unreadableStep(diagnosis.hosts, context);
    case "remove": {
      const { cluster, member, isExamined } = diagnosis;
      const condition = isExamined
        ? "Its host can join afterwards."
        : "Bring its host back if you can, and remove it only if that is gone for good.";
      const text = `etcd accepts no new member beside ${membersText([{ member }])}, so remove that one first. ${condition}`;
      return callStep(isExamined ? "join" : "reach", text, cluster, ["member", "remove", member.id], context);
    }
    case "new address": {
      const { cluster, host } = diagnosis;
      const args = ["member", "update", idOf(host.machine), `--peer-urls=${host.newPeerUrls}`];
      return callStep(
        "fix",
        `The member list needs the new address of ${host.machine.address}.`,
        cluster,
        args,
        context,
      );
    }
    case "unmounted":
      return step(
        "fix",
        `Mount the missing disk on ${addressesOf(diagnosis.hosts)}, or remove its entry, as described above. Then run:`,
        doctorCommand(context),
      );
    case "login refused":
      return step(
        "fix",
        `etcd on ${addressesOf(diagnosis.hosts)} has refused the login, so its state is unknown. Give a valid --user and its password:`,
        invocation.with({ globalFlags: ["--user=root"] }),
      );
    case "stalled": {
      const places = [addressesOf(diagnosis.hosts), membersText(diagnosis.members)].filter(Boolean).join(", ");
      return step(
        "fix",
        `etcd on ${places} has a leader, but does not serve. Its disk may be stalled, so look at it with \`iostat -x 1\` and \`dmesg\`. ` +
          "The member needs no recovery, and serves again when its disk does, or when it has caught up. Then run:",
        doctorCommand(context),
      );
    }
    case "election":
      return step(
        "fix",
        "The members name different leaders. If that lasts, check the network between them. Run again:",
        doctorCommand(context),
      );
    case "restore source":
    case "finish recovery":
      return step(
        "recover",
        "A `cluster recover` is unfinished, and keeps etcd from starting on the hosts that have not joined. Unless it is still running, repeat it:",
        invocation.with({ command: "recover", hosts: machinesOf(outage.hosts) }),
      );
    case "finish restore":
      return finishRestoreStep(diagnosis.job, context);
    case "no keys":
      return step(
        "restore",
        "None of these hosts has keys. If no disk is left to mount, restore your latest snapshot:",
        invocation.with({ command: "restore" }),
      );
  }
}

export function nextStep(diagnosis: Diagnosis, context: StepContext): Step {
  const { kind, parts } = withUnblock(stepOf(diagnosis, context), context);
  const { outage, access } = context;
  // A member that is down cannot refuse the login yet. Some releases tell their status to anybody.
  const mayNeedLogin =
    !access.hasLogin && outage.hosts.some(({ copy, view }) => copy?.isAuthEnabled || view?.isLoginRefused);
  const text = "Authentication is on, so add --user root to the command, unless your client certificate is root's.";
  return {
    kind,
    parts: mayNeedLogin && ["restart", "join", "recover", "choose"].includes(kind) ? [{ text }, ...parts] : parts,
  };
}

export const stepReport = ({ parts }: Step): Report =>
  parts.map(({ text, command, details }) => [sentence(text), command !== undefined && commandLine(command), details]);

// Replaces a member in the order that keeps a quorum at each step: move the leadership away, remove the old member, add
// the new one. Adding first would raise the quorum while the old member is still missing.
import { ERROR, ExitError, flag, hexId, onlyArgument, shellCommand, terminalText } from "@etcd-ts/cli";
import { Cluster, Maintenance, type Member } from "@etcd-ts/client/wire";
import { shouldConfirm } from "../../args/confirm.ts";
import { alarmsIn } from "../../members/alarms.ts";
import { metricsFlag } from "../../members/member-metrics.ts";
import { type CommandContext, command } from "../../context.ts";
import { programWords } from "../../contexts/apply.ts";
import { isTransient, kindOf, withConsequence } from "../../errors.ts";
import { MaintainedCluster, NOTHING_CHANGED, type Step } from "../../maintenance/plan.ts";
import { type Answering, type Survey, titleOf } from "../../maintenance/survey.ts";
import { addMember } from "./add.ts";
import { repeatSettings } from "./repeated-replace.ts";
import { findMember } from "../../members/arguments.ts";
import { refuseEmptyMajority } from "./empty-majority.ts";
import { checkPeerAddresses } from "../../members/peer-addresses.ts";
import {
  checkNewMember,
  type Replacement,
  remainingVoters,
  replacementRequirement,
  untilHealthy,
  votersText,
} from "../../members/replacement.ts";

export const memberReplace = () =>
  command("replace", "<memberID or name> [options]")
    .prints("report")
    .longJob()
    .summary("Replace a failed member in the member list")
    .descriptionLines(
      "Removes the member and adds a new one, by default with the same name and",
      "peer URLs. Refuses if the other members would have no quorum, or if etcd",
      "would refuse the new member. Start the new member with the printed",
      "settings and an empty data directory. Without a terminal, a healthy voter",
      "is replaced only with --yes. This command needs only endpoints. With SSH or",
      "kubectl, use `etcdctl cluster join`, which also sets up and starts the member.",
    )
    .examples(
      "etcdctl member list",
      "etcdctl member replace three --dry-run",
      "etcdctl member replace c89feb932daef420 --name=four --peer-urls=http://10.0.0.4:2380",
    )
    .completes("member")
    .extra()
    .flags(
      flag.string("name", "name of the new member"),
      flag.string("peer-urls", "peer URLs of the new member, comma separated"),
      flag.bool("dry-run", "print the steps without executing them"),
      flag.bool("yes", "do not ask for confirmation, and replace even a healthy voter"),
      metricsFlag(),
    )
    .run((context, args) => replace(context, onlyArgument(args, "member ID is not provided")));

async function replace(context: CommandContext, given: string): Promise<void> {
  const { flags, io } = context;
  context.prepare();
  const printer = await context.printer();
  printer.require(flags.bool("dry-run") ? "report" : "memberAdd");
  await using cluster = await MaintainedCluster.open(context, {
    avoid: (members) => findMember(members, given)?.id,
    otherWay: () =>
      "take the steps yourself while all other voters run: `etcdctl member remove ID`, and then `etcdctl member add NAME --learner --peer-urls=URL`",
  });
  const old = findMember(cluster.initial.members, given);
  if (!old) return repeatSettings(context, cluster, given);
  await refuseEmptyMajority(context, cluster.initial, old);
  const { count, answering } = remainingVoters(cluster.initial, old);
  const name = flags.string("name") || old.name;
  const urls = flags.string("peer-urls") || old.peerUrls.join(",");
  // A second voter raises the quorum to two before it has started.
  const isLearner = old.isLearner || count === 1;
  const replacement = { old, name, urls, isLearner };
  checkNewMember(replacement);
  const requirement = await replacementRequirement(cluster.metrics, cluster.initial, replacement);
  const found = await cluster.validate(requirement);
  await checkPeerAddresses(found.members, replacement).catch((error: unknown) => {
    throw withConsequence(error, NOTHING_CHANGED);
  });

  const newRole = isLearner ? " as a learner" : `: ${votersText(count + 1, answering.length)} until it has started`;
  const steps = [
    ...(leaderOf(found, old) ? [`move the leadership to ${shortTitle(successorOf(found, old).member)}`] : []),
    `remove ${shortTitle(old)}: ${votersText(count, answering.length)}`,
    `add ${name} at ${urls}${newRole}`,
  ];
  const text = steps.map((step, i) => `${i + 1}. ${terminalText(step)}\n`).join("");
  const warning = runningWarning(found, old);
  const needsConsent = isHealthyVoter(found, old) && !flags.bool("yes");
  if (flags.bool("dry-run")) {
    printer.print("report", { text, json: { steps } });
    io.err.write(`${warning}${needsConsent ? "Without a terminal, replacing it needs --yes.\n" : ""}`);
    return;
  }
  if (needsConsent && !shouldConfirm(context))
    throw new ExitError(ERROR, `${titleOf(old)} is a healthy voter: to replace it, add --yes; ${NOTHING_CHANGED}`);
  io.err.write(shouldConfirm(context) ? text + warning : warning);
  await cluster.confirm(`Replace ${terminalText(shortTitle(old))}?`);
  await cluster.carryOut(replaceSteps(context, cluster, replacement), requirement);
  io.err.write("Start the new member with these settings and an empty data directory: move any old data aside.\n");
  if (isLearner && !old.isLearner)
    io.err.write("When it has started, make it a voter with `etcdctl member promote`.\n");
  for (const alarm of new Set(alarmsIn(found.voters.map(({ status }) => status)).map((each) => each.alarm))) {
    const check = alarm === "CORRUPT" ? "doctor --hashes" : "doctor";
    io.err.write(
      `The alarm ${alarm} is still raised. When the new member has started, run \`etcdctl ${check}\`, which says ` +
        "whether `etcdctl alarm disarm` is enough.\n",
    );
  }
}

/** A voter that cannot be asked from here counts as healthy while another voter is connected to it. */
function isHealthyVoter({ voters, silent }: Survey, old: Member): boolean {
  const status = voters.find(({ member }) => member.id === old.id)?.status;
  if (!status)
    return !old.isLearner && silent.some((each) => each.member.id === old.id && each.barrier && each.link?.isUp);
  const isCorrupt = alarmsIn([status]).some(({ memberId, alarm }) => memberId === old.id && alarm === "CORRUPT");
  return status.leader !== 0n && !isCorrupt;
}

/** Returns an empty text if the old member is down. */
function runningWarning({ voters, learners, silent }: Survey, old: Member): string {
  const running = [...voters, ...learners].find(({ member }) => member.id === old.id);
  const isOpen = silent.some(({ member, isRunning, link }) => member.id === old.id && (isRunning || link?.isUp));
  if (!running && !isOpen) return "";
  const state = running
    ? `still answers at ${terminalText(running.endpoint)}`
    : "accepts connections, so its process still runs";
  return (
    `Warning: ${titleOf(old)} ${state}. The replacement stops that member, ` +
    "so check that it is the one that you mean.\n"
  );
}

const shortTitle = ({ name, id }: Member): string => `${name || "the member"} (${hexId(id)})`;

/** Returns the old member if it is the leader. */
const leaderOf = ({ voters }: Survey, old: Member): Answering | undefined =>
  voters.find(({ member, isLeader }) => isLeader && member.id === old.id);

/** The requirement guarantees a remaining voter. */
const successorOf = (cluster: Survey, old: Member): Answering =>
  remainingVoters(cluster, old).answering[0] as Answering;

function replaceSteps(
  { io, flags, savedContext }: CommandContext,
  cluster: MaintainedCluster,
  replacement: Replacement & { readonly old: Member },
): readonly Step[] {
  const { old, name, urls, isLearner } = replacement;
  const { client, printer, timeoutMs } = cluster.connected;
  const words = [...programWords({ flags, savedContext }), "member", "add"];
  const options = [`--peer-urls=${urls}`, ...(isLearner ? ["--learner"] : [])];
  const addCommand = shellCommand(
    name.startsWith("-") ? [...words, ...options, "--", name] : [...words, name, ...options],
  );
  let isUnconfirmed = false;
  const change = async (request: () => Promise<unknown>): Promise<void> => {
    await untilHealthy(request).catch((error: unknown) => {
      isUnconfirmed = kindOf(error) !== "Unhealthy" && isTransient(error);
      throw error;
    });
  };
  const moveLeader: Step = {
    title: "checking the leader",
    ifStopped: () => "no member was removed or added",
    async run(found) {
      const endpoint = leaderOf(found, old)?.endpoint;
      if (endpoint === undefined) return;
      const targetId = successorOf(found, old).member.id;
      await client.call(Maintenance.methods.moveLeader, { targetId }, { timeoutMs, endpoint });
    },
  };
  const remove: Step = {
    title: "removing the old member",
    ifStopped: () =>
      isUnconfirmed
        ? `if \`etcdctl member list\` lacks the old member, add the new one: ${addCommand}`
        : NOTHING_CHANGED,
    run: () =>
      change(async () => {
        const removed = await client.call(Cluster.methods.memberRemove, { id: old.id }, { timeoutMs });
        printer.print("memberRemove", { ...removed, id: old.id });
      }),
  };
  const add: Step = {
    title: "adding the new member",
    ifStopped: () =>
      `the old member is removed${isUnconfirmed ? "; unless `etcdctl member list` has it," : ","} add the new one: ${addCommand}`,
    run: () => change(() => addMember(io, cluster.connected, { name, urls, isLearner, isForShell: true })),
  };
  const isLeading = leaderOf(cluster.initial, old) !== undefined;
  return [...(isLeading ? [moveLeader] : []), remove, add];
}

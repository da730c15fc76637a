// Replaces a member in the order that keeps a quorum at each step: move the leadership away, remove the old member, add
// the new one. Adding first would raise the quorum while the old member is still missing.
import { badArgs, ERROR, ExitError, exitSilently, flag, hexId } from "@etcd-ts/cli";
import { Cluster, Maintenance, type Member } from "@etcd-ts/client/wire";
import { isConfirmed, shouldConfirm } from "../../confirm.ts";
import { type CommandContext, command } from "../../context.ts";
import { errorText, exitWith } from "../../errors.ts";
import { BAD_CONNECTION } from "../../exit.ts";
import { quorumOf } from "../../members.ts";
import { addMember } from "./add.ts";
import { checkedUrls, memberId } from "./arguments.ts";

const PROBE_TIMEOUT_MS = 2_000;

export const memberReplace = () =>
  command("replace", "<memberID> [options]")
    .summary("Replace a failed member")
    .descriptionLines(
      "Removes the member and adds a new one, by default with the same name and",
      "peer URLs. Refuses if the other members would have no quorum. Start",
      "the new member with the printed settings and an empty data directory.",
    )
    .examples(
      "etcdctl member list",
      "etcdctl member replace c89feb932daef420 --dry-run",
      "etcdctl member replace c89feb932daef420 --name=four --peer-urls=http://10.0.0.4:2380",
    )
    .completes("member")
    .extra()
    .flags(
      flag.string("name", "name of the new member"),
      flag.string("peer-urls", "peer URLs of the new member, comma separated"),
      flag.bool("dry-run", "print the steps without executing them"),
      flag.bool("yes", "do not ask for confirmation on a terminal"),
    )
    .run(async (context, args) => {
      const { flags, io } = context;
      const id = memberId(args);
      await using connected = await context.connect();
      const { client, printer, timeoutMs } = connected;
      printer.require("memberAdd");
      const { members } = await client.call(Cluster.methods.memberList, { linearizable: true }, { timeoutMs });
      const old = members.find((member) => member.id === id);
      if (!old) {
        const advice = "if an earlier replacement was interrupted, finish it with `etcdctl member add`";
        throw new ExitError(ERROR, `there is no member ${hexId(id)}; ${advice}`);
      }
      const name = flags.string("name") || old.name;
      const urls = flags.string("peer-urls") || old.peerUrls.join(",");
      if (name === "") throw badArgs("the old member has no name, because it never started: set --name");
      checkedUrls(urls);

      const found = await Promise.all(members.map((member) => answerOf(context, member)));
      const others = found.filter(
        ({ member, endpoint }) => member !== old && !member.isLearner && endpoint !== undefined,
      );
      const voters = members.filter((member) => !member.isLearner).length;
      const left = old.isLearner ? voters : voters - 1;
      if (others.length < quorumOf(left) || left === 0) {
        const silent = found.filter(({ member, endpoint }) => member !== old && endpoint === undefined);
        throw new ExitError(ERROR, refusal(left, others.length, silent));
      }
      // A new voter raises the quorum before it has started. If too few other voters answer, add a learner.
      const isLearner = old.isLearner || others.length < quorumOf(left + 1);
      const leader = found.find(({ member, isLeader }) => member === old && isLeader);
      const steps = [
        ...(leader ? [`move the leadership to ${titleOf(others[0]?.member)}`] : []),
        `remove ${titleOf(old)}: ${votersText(left, others.length)}`,
        `add ${name} at ${urls}${isLearner ? " as a learner" : `: ${votersText(left + 1, others.length)} until it has started`}`,
      ];
      const plan = steps.map((step, i) => `${i + 1}. ${step}\n`).join("");
      if (flags.bool("dry-run")) {
        printer.print("report", { text: plan, json: { steps } });
        return;
      }
      if (shouldConfirm(context)) {
        io.err.write(plan);
        if (!(await isConfirmed(io, `Replace ${titleOf(old)}?`))) throw exitSilently(ERROR, "nothing was changed");
      }

      // Connect to the remaining voters: --endpoints may point to the old member.
      await using remaining = await context.connect({ endpoints: others.flatMap(({ endpoint }) => endpoint ?? []) });
      if (leader?.endpoint !== undefined) {
        const request = { targetId: others[0]?.member.id ?? 0n };
        await client.call(Maintenance.methods.moveLeader, request, { timeoutMs, endpoint: leader.endpoint });
      }
      const removed = await remaining.client.call(Cluster.methods.memberRemove, { id }, { timeoutMs });
      printer.print("memberRemove", { ...removed, id });
      try {
        await addMember(io, remaining, { name, urls, isLearner });
      } catch (error) {
        const words = `etcdctl member add ${name} --peer-urls=${urls}${isLearner ? " --learner" : ""}`;
        throw exitWith(ERROR, error, (reason) => `${reason}; the old member is removed, add the new one: ${words}`);
      }
      if (isLearner && !old.isLearner)
        io.err.write("When it has started, make it a voter with `etcdctl member promote`.\n");
    });

const titleOf = (member: Member | undefined): string => `${member?.name || "the member"} (${hexId(member?.id ?? 0n)})`;

const votersText = (voters: number, answering: number): string =>
  `${answering} of ${voters} voters answer, ${quorumOf(voters)} are needed`;

function refusal(left: number, answering: number, silent: readonly Answer[]): string {
  if (left === 0) return "it is the only voter: add another member first";
  const where = silent.map(({ member }) => `${titleOf(member)} at ${member.clientUrls.join(",") || "no client URL"}`);
  return `this would stop the cluster: without it, ${votersText(left, answering)}; no answer from ${where.join(", ")}`;
}

interface Answer {
  readonly member: Member;
  /** The first client URL at which the member answered and reported a leader. */
  readonly endpoint: string | undefined;
  readonly isLeader: boolean;
}

async function answerOf(context: CommandContext, member: Member): Promise<Answer> {
  for (const endpoint of member.clientUrls) {
    try {
      await using connected = await context.connect({ endpoints: [endpoint], isProbe: true });
      const options = { timeoutMs: Math.min(connected.timeoutMs, PROBE_TIMEOUT_MS), endpoint };
      const { leader } = await connected.client.call(Maintenance.methods.status, {}, options);
      if (leader !== 0n) return { member, endpoint, isLeader: leader === member.id };
    } catch (error) {
      if (error instanceof ExitError && error.exitCode !== BAD_CONNECTION) throw error;
      context.io.err.write(`No answer from ${titleOf(member)} at ${endpoint}: ${errorText(error)}\n`);
    }
  }
  return { member, endpoint: undefined, isLeader: false };
}

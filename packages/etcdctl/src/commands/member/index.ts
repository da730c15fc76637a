import { badArgs, flag } from "@etcd-ts/cli";
import { Cluster } from "@etcd-ts/client/wire";
import { consistencyFlag, isSerializable } from "../../args/consistency.ts";
import { command } from "../../context.ts";
import { isRpcError, isTimeout } from "../../errors.ts";
import { memberAdd } from "./add.ts";
import { checkedUrls, memberId } from "../../members/arguments.ts";
import { checkLearnerUpdate } from "./learner-update.ts";
import { memberRemove } from "./remove.ts";
import { memberReplace } from "./replace.ts";

export const member = () =>
  command("member", "<subcommand>")
    .group("Cluster", 5)
    .summary("Manage cluster members")
    .examples("etcdctl member list -w table", "etcdctl member add four --peer-urls=http://10.0.0.4:2380")
    .subcommands(memberAdd(), memberRemove(), memberUpdate(), memberList(), memberPromote(), memberReplace());

const memberUpdate = () =>
  command("update", "<memberID> [options]")
    .summary("Update a member's peer URLs")
    .examples("etcdctl member update c89feb932daef420 --peer-urls=http://10.0.0.4:2380")
    .completes("member")
    .flags(flag.string("peer-urls", "new peer URLs, comma separated"))
    .run(async (context, args) => {
      const id = memberId(args);
      const urls = context.flags.string("peer-urls");
      if (urls === "") throw badArgs("member peer urls not provided");
      await using connected = await context.connect({ cluster: "one" });
      const { client, printer, timeoutMs } = connected;
      const request = { id, peerUrls: checkedUrls(urls) };
      const before = await client
        .call(Cluster.methods.memberList, { linearizable: true }, { timeoutMs })
        .catch((error: unknown) => {
          // The update would only wait as long again.
          if (isRpcError(error) && isTimeout(error)) throw error;
        });
      const members = before?.members ?? [];
      const learner = members.find((each) => each.id === id && each.isLearner);
      if (learner) await checkLearnerUpdate(context, connected, { learner, members, urls });
      const response = await client.call(Cluster.methods.memberUpdate, request, { timeoutMs });
      printer.print("memberUpdate", { ...response, id });
    });

const memberList = () =>
  command("list")
    .readsOnly()
    .summary("List all members")
    .description("Columns of the simple format: ID, status, name, peer URLs, client URLs, is learner.")
    .examples("etcdctl member list", "etcdctl member list -w table")
    .flags(consistencyFlag({ isExtra: true }))
    .run(async (context) => {
      const linearizable = !isSerializable(context.flags);
      await using connected = await context.connect();
      const { client, printer, timeoutMs } = connected;
      printer.print("memberList", await client.call(Cluster.methods.memberList, { linearizable }, { timeoutMs }));
    });

const memberPromote = () =>
  command("promote", "<memberID>")
    .summary("Promote a learner to a voting member")
    .examples("etcdctl member promote c89feb932daef420")
    .completes("member")
    .run(async (context, args) => {
      const id = memberId(args);
      await using connected = await context.connect({ cluster: "one" });
      const { client, printer, timeoutMs } = connected;
      const response = await client.call(Cluster.methods.memberPromote, { id }, { timeoutMs });
      printer.print("memberPromote", { ...response, id });
    });

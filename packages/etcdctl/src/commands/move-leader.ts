import { badArgs, onlyArgument } from "@etcd-ts/cli";
import { Maintenance } from "@etcd-ts/client/wire";
import { command } from "../context.ts";
import { parseMemberId } from "../members/arguments.ts";

/** Requests the status of each endpoint until it finds the leader, and sends the request there. */
export const moveLeader = () =>
  command("move-leader", "<transferee-member-id>")
    .group("Cluster", 6)
    .summary("Transfer leadership to another member")
    .examples("etcdctl move-leader c89feb932daef420 --endpoints=10.0.0.1:2379,10.0.0.2:2379")
    .completes("member")
    .run(async (context, args) => {
      const text = onlyArgument(args, "move-leader command needs 1 argument");
      const to = parseMemberId(text);
      const endpoints = await context.endpoints();
      await using connected = await context.connect({ endpoints });
      const { client, printer, timeoutMs } = connected;
      for (const endpoint of endpoints) {
        const options = { timeoutMs, endpoint: endpoint.trim() };
        const { header, leader } = await client.call(Maintenance.methods.status, {}, options);
        if (header?.memberId !== leader) continue;
        const response = await client.call(Maintenance.methods.moveLeader, { targetId: to }, options);
        printer.print("moveLeader", { ...response, from: leader, to });
        return;
      }
      throw badArgs(`no leader endpoint given at [${endpoints.join(" ")}]`);
    });

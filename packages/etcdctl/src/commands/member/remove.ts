import { Cluster, Code, type MemberRemoveResponse } from "@etcd-ts/client/wire";
import { command, type Connected } from "../../context.ts";
import { connectionErrorIn, kindOf, rpcCodeOf, withConsequence } from "../../errors.ts";
import { memberId } from "../../members/arguments.ts";

export const memberRemove = () =>
  command("remove", "<memberID>")
    .summary("Remove a member")
    .examples("etcdctl member remove c89feb932daef420")
    .completes("member")
    .run(async (context, args) => {
      const id = memberId(args);
      await using connected = await context.connect({ cluster: "one" });
      const { client, printer, timeoutMs } = connected;
      const response = await client
        .call(Cluster.methods.memberRemove, { id }, { timeoutMs })
        .catch((error: unknown) => (hasStopped(error) ? confirmRemoval(connected, id, error) : Promise.reject(error)));
      printer.print("memberRemove", { ...response, id });
    });

/** A member that lags learns of its own removal from a peer, and stops before it answers. */
function hasStopped(error: unknown): boolean {
  const kind = kindOf(error);
  if (kind !== undefined) return kind === "Stopped";
  return rpcCodeOf(error) === Code.Unavailable && !connectionErrorIn(error);
}

/** Asks the other endpoints. @throws ExitError unless they confirm that the member is gone */
async function confirmRemoval(
  { client, timeoutMs }: Connected,
  id: bigint,
  error: unknown,
): Promise<MemberRemoveResponse> {
  const list =
    client.endpoints.length > 1
      ? await client.call(Cluster.methods.memberList, { linearizable: true }, { timeoutMs }).catch(() => undefined)
      : undefined;
  if (list?.members.every((member) => member.id !== id)) return list;
  throw withConsequence(error, "the member may have been removed: run `etcdctl member list` on another member");
}

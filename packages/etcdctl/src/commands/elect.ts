import { badArgs, ERROR, ExitError, flag, toBytes } from "@etcd-ts/cli";
import type { Election } from "@etcd-ts/client";
import { KV } from "@etcd-ts/client/wire";
import { holdUntilSignal, warnOfLastError } from "../failure/loss.ts";
import { command } from "../context.ts";
import type { Printer } from "../print/printer.ts";

export const elect = () =>
  command("elect", "<election-name> [proposal]")
    .prints("result")
    .group("Coordination", 3)
    .readsOnlyWith("listen")
    .summary("Campaign in a leader election, or observe it")
    .examples("etcdctl elect myelection me", "etcdctl elect --listen myelection")
    .flags(flag.bool("listen", "only print each new leader", { short: "l" }))
    .run(async (context, args) => {
      const [name, proposal] = args;
      if (name === undefined || args.length > 2) {
        throw badArgs("elect takes one election name argument and an optional proposal argument");
      }
      const isListening = context.flags.bool("listen");
      if (proposal === undefined && !isListening) throw badArgs("no proposal argument but -l not set");
      if (proposal !== undefined && isListening) throw badArgs("proposal given but -l is set");
      await using connected = await context.connectFully();
      const signal = context.io.catchSignals();
      const { client, printer } = connected;
      const { Election, Session } = await import("@etcd-ts/client");
      const session = await Session.open(client);
      const election = new Election(session, toBytes(name));
      if (proposal === undefined) return await observe(election, printer, signal);
      await election.campaign(toBytes(proposal), { signal }).catch((error: unknown) => {
        warnOfLastError(context.io, session);
        throw signal.aborted ? new ExitError(ERROR, "context canceled") : error;
      });
      const elected = await client.call(KV.methods.range, { key: election.key ?? new Uint8Array(0) }, { signal });
      // A script takes the printed key as the sign to start its work.
      if (!session.checkExpired()) printer.print("get", elected);
      const texts = {
        expired: "elect: session expired",
        lost: `the leadership of ${JSON.stringify(name)} was lost. Another candidate may lead now.`,
      };
      await holdUntilSignal(context.io, { session, lost: election.signal, texts }, signal);
      await election.resign({ timeoutMs: session.ttlSeconds * 1000 });
    });

async function observe(election: Election, printer: Printer, signal: AbortSignal): Promise<void> {
  try {
    for await (const { header, kv } of election.observe({ signal })) {
      printer.print("get", { header, kvs: [kv], more: false, count: 0 });
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  }
  if (!signal.aborted) throw new ExitError(ERROR, "elect: observer lost");
}

// The part of `etcdctl cluster` that runs elsewhere: on a host as root, or wherever the cluster can be reached.
// Requests and answers are JSON, and both sides are of the same release.
import { type CommandContext, command } from "../context.ts";
import { AGENT, type Reply } from "./ask.ts";

/** A process loads only what it needs. It answers many calls, so no verb may change its user, its environment or the like. */
const MODULES = {
  processes: () => import("./processes.ts"),
  settings: () => import("./settings.ts"),
  yaml: () => import("./settings.ts"),
  tlsFiles: () => import("./tls.ts"),
  dial: () => import("./tls.ts"),
  clientUrls: () => import("./tls.ts"),
  patroniMembers: () => import("./patroni.ts"),
  missingMounts: () => import("./mounts.ts"),
  areOwnUrls: () => import("./addresses.ts"),
  differentHashes: () => import("./hashes.ts"),
  view: () => import("./view.ts"),
  moveLeader: () => import("./changes.ts"),
  admit: () => import("./changes.ts"),
  raftPosition: () => import("./changes.ts"),
  promote: () => import("./changes.ts"),
};

type ModuleOf<Verb extends keyof typeof MODULES> = Awaited<ReturnType<(typeof MODULES)[Verb]>>;
type Handler = (request: never, context: CommandContext) => unknown;

export type Verbs = {
  readonly [Verb in keyof typeof MODULES]: Extract<ModuleOf<Verb>[Verb & keyof ModuleOf<Verb>], Handler>;
};

async function replyTo(context: CommandContext, verb: string, request: string): Promise<Reply<unknown>> {
  try {
    const module: object = await MODULES[verb as keyof Verbs]();
    const handler: Handler = Reflect.get(module, verb);
    return { answer: await handler(JSON.parse(request) as never, context) };
  } catch (error) {
    return { error: (await import("../errors.ts")).errorText(error) };
  }
}

/** The command that starts it has applied the guard of the context, and cannot be asked again. */
export const agent = () =>
  command(AGENT, "VERB REQUEST")
    .extra()
    .readsOnly()
    .prints("result")
    .run(async (context, [verb = "", request = ""]) => {
      context.io.out.write(JSON.stringify(await replyTo(context, verb, request)));
    });

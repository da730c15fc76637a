// Calls a verb of verbs.ts in another process.
import { commandLine } from "@etcd-ts/cli";
import { answerOf, type Result } from "../hosts/execute.ts";
import type { Host } from "../hosts/network.ts";
import { errorsOf, HostError } from "../hosts/steps.ts";
import type { Tools } from "../hosts/tools.ts";
import type { Verbs } from "./verbs.ts";

export const AGENT = "__agent";

export type Reply<T> = { readonly answer: T } | { readonly error: string };
export type Request<Verb extends keyof Verbs> = Parameters<Verbs[Verb]>[0];
export type Answer<Verb extends keyof Verbs> = Awaited<ReturnType<Verbs[Verb]>>;

/** @param run runs etcdctl with these arguments @throws HostError with `failure` and the cause */
export async function askAgent<Verb extends keyof Verbs>(
  run: (...args: string[]) => Promise<Result>,
  { verb, failure }: { readonly verb: Verb; readonly failure: string },
  request: Request<Verb>,
): Promise<Answer<Verb>> {
  const result = await run(AGENT, verb, JSON.stringify(request));
  const reply = answerOf<Reply<Answer<Verb>>>(result);
  if (reply === undefined) throw new HostError(failure, errorsOf(result));
  if ("error" in reply) throw new HostError(failure, commandLine(reply.error));
  return reply.answer;
}

export function askHost<Verb extends keyof Verbs>(
  { host, tools }: { readonly host: Host; readonly tools: Tools },
  verb: Verb,
  request: Request<Verb>,
): Promise<Answer<Verb>> {
  const run = (...args: string[]): Promise<Result> => host.run([...tools.etcdctl, ...args]);
  return askAgent(run, { verb, failure: `cannot examine ${host.address}` }, request);
}

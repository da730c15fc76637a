// Logs in for the commands that look at a cluster, and that matter most when it is too sick for a login.
import { Cluster } from "@etcd-ts/client/wire";
import type { CommandContext, Connected, ConnectOptions } from "../context.ts";
import { errorText, isTransient, kindOf } from "../errors.ts";

export interface Observer<C extends Connected> {
  readonly connected: C;
  /** Why --user is not logged in; undefined if it is, or is not set. */
  readonly loginError: unknown;
}

/**
 * Logs in as --user. A login needs a quorum and a voter, so without them this returns an anonymous client.
 * @throws if the user or the password is wrong
 */
export async function openObserver<C extends Connected>(
  { flags, savedContext }: CommandContext,
  connect: (options: ConnectOptions) => Promise<C>,
): Promise<Observer<C>> {
  savedContext();
  const options: ConnectOptions = { isProbe: true, cluster: "any" };
  if (flags.string("user") === "") return { connected: await connect(options), loginError: undefined };
  let connected: C | undefined;
  try {
    connected = await connect(options);
    // A client may log in only with its first call.
    await connected.client.call(Cluster.methods.memberList, {}, { timeoutMs: connected.timeoutMs });
    return { connected, loginError: undefined };
  } catch (error) {
    const isUnavailable = isTransient(error) || errorText(error).endsWith("rpc not supported for learner");
    if (connected && !isUnavailable && kindOf(error) !== "AuthFailed") return { connected, loginError: undefined };
    await connected?.[Symbol.asyncDispose]();
    if (!isUnavailable) throw error;
    return { connected: await connect({ ...options, isAnonymous: true }), loginError: error };
  }
}

/** Returns what to do about a member that answers, but refuses to tell its status. */
export function refusalAdvice(error: string, loginError?: unknown): string {
  if (loginError !== undefined)
    return `--user could not log in, which needs a voter and a quorum: ${errorText(loginError)}`;
  return error.endsWith("permission denied")
    ? "this etcd shows its status only to a --user with the root role"
    : "set --user; some versions of etcd need one with the root role";
}

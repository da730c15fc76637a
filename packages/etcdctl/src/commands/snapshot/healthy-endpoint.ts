// Chooses the source of a snapshot among the endpoints of a saved context.
import { ExitError, shellCommand, terminalText, withVariables } from "@etcd-ts/cli";
import { OtherClusterError } from "@etcd-ts/client/internal";
import { chooseMember } from "../../cluster/healthy-member.ts";
import type { CommandContext, Connected } from "../../context.ts";
import { programWords } from "../../contexts/apply.ts";
import { errorText, isRefused, isTransient, kindOf } from "../../errors.ts";
import { BAD_CONNECTION, INTERRUPTED } from "../../exit.ts";

/** How long the advice waits for a follower. */
const ADVICE_TIMEOUT_MS = 1_000;

/** @throws ExitError 5 */
export async function healthyEndpoint(context: CommandContext): Promise<string> {
  try {
    await using connected = await connectPatiently(context);
    return (await chooseMember(connected, undefined, new AbortController().signal)).endpoint;
  } catch (error) {
    if (error instanceof ExitError && error.exitCode !== BAD_CONNECTION) throw error;
    // Such a refusal has its own advice.
    const isOtherCluster = [error, (error as Error).cause].some((each) => each instanceof OtherClusterError);
    const text =
      isOtherCluster || isRefused(error) || kindOf(error) === "AuthFailed"
        ? errorText(error)
        : `no member of the context can give a current snapshot: ${reasonOf(error)}; --endpoints chooses one`;
    throw new ExitError(INTERRUPTED, text, { cause: error });
  }
}

/** Repeats the login until the command's timeout, because an election can outlast the dial timeout. */
async function connectPatiently(context: CommandContext): Promise<Connected> {
  const { flags, io } = context;
  let endMs: number | undefined;
  for (;;) {
    try {
      return await context.connectFully({ isProbe: true, cluster: "one", refusesEmpty: true });
    } catch (error) {
      // Counted from the first failure: before it, a person may have been typing the password.
      endMs ??= io.now() + flags.milliseconds("command-timeout") - flags.milliseconds("dial-timeout");
      if (!isTransient(error) || io.now() >= endMs) throw error;
    }
  }
}

/** Returns the user's command with one of its endpoints: a healthy follower if that can be found without a login. */
export async function oneEndpointAdvice(
  context: CommandContext,
  endpoints: readonly string[],
  file: string,
): Promise<string> {
  const { flags, io } = context;
  const follower = async (): Promise<string> => {
    await using connected = await context.connect({ isProbe: true, isAnonymous: true });
    const hasty = { ...connected, timeoutMs: ADVICE_TIMEOUT_MS };
    return (await chooseMember(hasty, undefined, new AbortController().signal)).endpoint;
  };
  const endpoint = (await follower().catch(() => endpoints[0] ?? "")).trim();
  const [program = "", ...words] = programWords(context).filter((word) => !/^--(endpoints|discovery-srv)=/.test(word));
  // A flag cannot override its variable.
  const variables = {
    ...(io.env["ETCDCTL_DISCOVERY_SRV"] && { ETCDCTL_DISCOVERY_SRV: "" }),
    ...(io.env["ETCDCTL_ENDPOINTS"] && { ETCDCTL_ENDPOINTS: endpoint }),
  };
  if (!io.env["ETCDCTL_ENDPOINTS"]) words.push(`--endpoints=${endpoint}`);
  const given = ["compress", "require-leader"].filter((name) => flags.bool(name));
  const store = flags.isTyped("s3-endpoint") ? [`--s3-endpoint=${flags.string("s3-endpoint")}`] : [];
  const rest = ["snapshot", "save", ...given.map((name) => `--${name}`), ...store, file];
  return withVariables(variables, shellCommand([program, ...words, ...rest]));
}

/** Prefers the reason for which no connection could be made to the timeout that followed. */
function reasonOf(error: unknown): string {
  for (let at = error; at instanceof Error; at = at.cause) {
    if (at.name === "ConnectionError") return terminalText(at.message);
  }
  return errorText(error);
}

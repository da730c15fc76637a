// The first steps of each cluster command: it logs in, locks and examines the hosts, and finds a route to the cluster.
import { commandLine, sentence } from "@etcd-ts/cli";
import { askHost } from "../../../agent/ask.ts";
import { OtherDirectoryError } from "../../../hosts/owner.ts";
import { HostError, onAll } from "../../../hosts/steps.ts";
import { ClusterAccess } from "../../../hosts/cluster-access.ts";
import { type Machine, type Operand, requireUnit } from "../../../hosts/machine.ts";
import type { Session, Unreached } from "../../../hosts/session.ts";
import type { Host } from "../../../hosts/network.ts";
import type { Invocation } from "./invocation.ts";
import type { SavedHostFacts } from "../../../hosts/examine.ts";
import { requireMounted } from "../../../hosts/mounts.ts";

export interface HostOptions {
  readonly operands: readonly Operand[];
  /** The value of --unit, if it is set. */
  readonly unit: string | undefined;
  readonly invocation: Invocation;
}

export interface Inventory {
  readonly machines: readonly Machine[];
  readonly access: ClusterAccess;
}

export interface ConnectHooks {
  /** Runs before anything is copied to the host. Returns what an earlier run has recorded about it. */
  afterLogin?(host: Host): Promise<readonly SavedHostFacts[]>;
  /** Throws with advice for hosts that are lost. Returns those to work on. Without it, each failed login ends the command. */
  requireHosts?(machines: readonly Machine[], unreached: readonly Unreached[]): readonly Machine[];
  /** The cluster is not expected to answer, so no time is spent on finding a route to it. */
  readonly isDown?: boolean;
  /** It also asks the members that are not listed, because the listed ones may be down, or be learners. */
  readonly asksAllMembers?: boolean;
  /** The command only rewrites the files that etcd is using, wherever they are. */
  readonly ignoresMounts?: boolean;
}

export async function connectHosts(
  session: Session,
  options: HostOptions,
  steps: ConnectHooks = {},
): Promise<Inventory> {
  const { reached, unreached } = await session.logIn(options.operands);
  if (unreached[0] && !steps.requireHosts) throw unreached[0].error;
  const noted = (await onAll(reached, async ({ host }) => (await steps.afterLogin?.(host)) ?? [])).flat();

  const examined = await session.examine(reached, options.unit, noted).catch((error: unknown) => {
    if (!(error instanceof OtherDirectoryError) || error.dataDir === undefined) throw error;
    const command = commandLine(options.invocation.with({ dataDir: error.dataDir }));
    throw new HostError(error.message, error.details, sentence("If you mean that one, run:"), command);
  });
  const machines = steps.requireHosts?.(examined, unreached) ?? examined;
  for (const machine of machines) requireUnit(machine);
  await requireMounted(machines.filter(({ data }) => !(steps.ignoresMounts && data.isRunning)));

  const access = await ClusterAccess.open(session, machines);
  const members = steps.asksAllMembers ? machines.flatMap(({ data }) => data.members) : [];
  const unlisted = members.filter(({ id }) => !machines.some(({ data }) => data.member?.id === id));
  access.addEndpoints(unlisted.flatMap(({ clientURLs }) => clientURLs));
  const mayAnswer = unlisted.length > 0 || machines.some(({ data }) => data.isRunning);
  if (!steps.isDown && mayAnswer) await access.chooseRoute();
  return { machines, access };
}

/** Returns the URLs that any host reaches, or this machine. It only connects, because a peer may demand a certificate. */
export async function openUrls({ machines, access }: Inventory, urls: readonly string[]): Promise<string[]> {
  const [dialled, fromHere] = await Promise.all([
    onAll(machines, (machine) => askHost(machine, "dial", { urls })),
    access.dialFromHere(urls),
  ]);
  return urls.filter((url, i) => fromHere.includes(url) || dialled.some((errors) => errors[i] === null));
}

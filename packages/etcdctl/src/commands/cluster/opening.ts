// How each cluster command begins: it logs in, locks and examines the hosts, and finds a way to the cluster.
import { commandLine, sentence } from "@etcd-ts/cli";
import { OtherDirectoryError } from "../../hosts/owner.ts";
import { HostError } from "../../hosts/steps.ts";
import { Checker } from "../../hosts/checker.ts";
import { type Machine, type Operand, requireUnit } from "../../hosts/machine.ts";
import type { Session, Unreached } from "../../hosts/session.ts";
import type { Host } from "../../hosts/network.ts";

export interface SiteOptions {
  readonly operands: readonly Operand[];
  /** The value of --unit, if it is set. */
  readonly unit: string | undefined;
  /** Returns the command line of this run with another DATA_DIR. */
  commandWith(dataDir: string): string[];
}

export interface Site {
  readonly machines: readonly Machine[];
  readonly checker: Checker;
}

export interface OpeningSteps {
  /** Runs before anything is copied to the hosts. Returns etcd's unit by address, as far as an earlier run has noted it. */
  afterLogin?(hosts: readonly Host[]): Promise<ReadonlyMap<string, string>>;
  /** Throws with advice for hosts that are lost. Without it, each failed login ends the command. */
  requireHosts?(machines: readonly Machine[], unreached: readonly Unreached[]): void;
}

export async function openSite(session: Session, options: SiteOptions, steps: OpeningSteps = {}): Promise<Site> {
  const { reached, unreached } = await session.logIn(options.operands);
  if (unreached[0] && !steps.requireHosts) throw unreached[0].error;
  const noted = await steps.afterLogin?.(reached.map(({ host }) => host));

  const machines = await session
    .examine(reached, (address) => options.unit ?? noted?.get(address))
    .catch((error: unknown) => {
      if (!(error instanceof OtherDirectoryError) || error.dataDir === undefined) throw error;
      const command = commandLine(options.commandWith(error.dataDir));
      throw new HostError(error.message, error.details, sentence("If you mean that one, run:"), command);
    });
  steps.requireHosts?.(machines, unreached);
  for (const machine of machines) requireUnit(machine);

  const checker = await Checker.open(session, machines);
  if (machines.some(({ data }) => data.isRunning)) await checker.settle();
  return { machines, checker };
}

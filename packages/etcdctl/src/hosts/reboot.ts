// Reboots a host. Only a new boot ID shows that it has, because it may go on answering for a while.
import fs from "node:fs";
import { commandLine, type Report, sentence } from "@etcd-ts/cli";
import type { Machine } from "./machine.ts";
import { findPatronis, isReplica } from "./patroni.ts";
import type { Session } from "./session.ts";
import type { Host } from "./network.ts";
import { errorsOf, HostError, onAll, orHostError } from "./steps.ts";

const BOOT_ID = "/proc/sys/kernel/random/boot_id";
/** A large server tests its memory for several minutes. */
const BOOT_WAIT_MS = 1_200_000;

const bootIdOf = async (host: Host): Promise<string> =>
  (await host.must(["cat", BOOT_ID], "cannot read the boot ID")).stdout;

export const isThisMachine = async ({ host }: Machine): Promise<boolean> =>
  fs.existsSync(BOOT_ID) && fs.readFileSync(BOOT_ID, "utf8") === (await bootIdOf(host));

/** @throws HostError if a reboot would end this command, or could cost PostgreSQL committed rows */
export async function requireSafeReboot(
  machines: readonly Machine[],
  commandFor: (machines: readonly Machine[]) => string[],
): Promise<void> {
  const command = (some: readonly Machine[]): Report => commandLine(commandFor(some));
  const own = machines[(await onAll(machines, isThisMachine)).indexOf(true)];
  const others = machines.filter((each) => each !== own);
  if (own) {
    throw new HostError(
      `this command runs on ${own.address}, and would end with its reboot`,
      others.length > 0 && [sentence("Reboot the others from here:"), command(others)],
      sentence(`${others.length > 0 ? "Then run" : "Run"} this on another machine:`),
      command([own]),
    );
  }

  // Patroni's unit is active long before its replica streams, so no wait for that unit would help.
  const found = await onAll(machines.length > 1 ? machines : [], async (machine) => {
    const patronis = (await findPatronis(machine, [])).filter(({ unit }) => unit.isRunning);
    const areReplicas = await onAll(patronis, (patroni) => isReplica(machine.host, patroni));
    return { machine, isRunning: patronis.length > 0, isPrimary: areReplicas.includes(false) };
  });
  const running = found.filter(({ isRunning }) => isRunning).map(({ machine }) => machine.address);
  if (running.length === 0) return;
  const first = found.find(({ isPrimary }) => !isPrimary)?.machine;
  throw new HostError(
    `Patroni runs on ${running.join(", ")}, and PostgreSQL can lose committed rows if its primary reboots while a replica is away`,
    sentence("Reboot one host at a time, and the primary's last, after `patronictl switchover`. Begin with:"),
    command(first ? [first] : machines.slice(0, 1)),
    sentence(
      "Before each host, check that `patronictl list` shows a leader, and every replica as streaming without lag.",
    ),
  );
}

export async function reboot(session: Session, machine: Machine): Promise<void> {
  const { address, host } = machine;
  const before = await bootIdOf(host);
  session.say(sentence(`Rebooting ${address}`));
  const result = await orHostError(host.run(["systemctl", "reboot"]));
  // The connection may end with the command.
  if (!(result instanceof HostError) && result.code !== 0)
    throw new HostError(`cannot reboot ${address}`, errorsOf(result));

  // systemd refuses to start a unit during the shutdown, and sshd refuses other users than root early in the boot.
  const look = async (): Promise<boolean> => (await bootIdOf(await session.logInAgain(address))) !== before;
  const hasBooted = async (): Promise<boolean> => (await orHostError(look())) === true;
  if (!(await session.wait(hasBooted, (has) => !has && `the boot of ${address}`, { timeoutMs: BOOT_WAIT_MS })))
    throw new HostError(`${address} has not come back from its reboot after ${BOOT_WAIT_MS / 60_000} minutes`);
  await session.lockAgain(host);
  await session.renewTools(machine);
}

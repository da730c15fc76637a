// Reboots a host. Only a new boot ID shows that it has, because it may go on answering for a while.
import fs from "node:fs";
import { sentence } from "@etcd-ts/cli";
import type { Session } from "./session.ts";
import type { Host } from "./ssh.ts";
import { errorsOf, HostError, orHostError, poll } from "./steps.ts";

const BOOT_ID = "/proc/sys/kernel/random/boot_id";
/** A large server tests its memory for several minutes. */
const BOOT_WAIT_MS = 1_200_000;

const bootIdOf = async (host: Host): Promise<string> =>
  (await host.must(["cat", BOOT_ID], "cannot read the boot ID")).stdout;

export const isThisMachine = async (host: Host): Promise<boolean> =>
  fs.existsSync(BOOT_ID) && fs.readFileSync(BOOT_ID, "utf8") === (await bootIdOf(host));

export async function reboot(session: Session, host: Host): Promise<void> {
  const { address } = host;
  const before = await bootIdOf(host);
  session.say(sentence(`Rebooting ${address}`));
  const result = await orHostError(host.run(["systemctl", "reboot"]));
  // The connection may end with the command.
  if (!(result instanceof HostError) && result.code !== 0)
    throw new HostError(`cannot reboot ${address}`, errorsOf(result));

  // systemd refuses to start a unit during the shutdown, and sshd refuses other users than root early in the boot.
  const look = async (): Promise<boolean> => (await bootIdOf(await session.logInAgain(address))) !== before;
  const wait = { timeoutMs: BOOT_WAIT_MS, signal: session.signal };
  const hasBooted = async (): Promise<boolean> => (await orHostError(look())) === true;
  if (!(await poll(hasBooted, Boolean, wait)))
    throw new HostError(`${address} has not come back from its reboot after ${BOOT_WAIT_MS / 60_000} minutes`);
  await session.lockAgain(host);
}

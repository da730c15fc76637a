// One run at a time on a host. Two would stop two members at once, and delete each other's files.
import { PassThrough } from "node:stream";
import { sentence } from "@etcd-ts/cli";
import { type Host, shell } from "./network.ts";
import { errorsOf, HostError } from "./steps.ts";

export const LOCK = "/run/etcd-ts-cluster.lock";
const HELD = "etcd-ts-lock-held";
const BUSY = 75;
const HEARTBEAT_MS = 5_000;

/**
 * Holds the lock until its input ends or falls silent, because sshd may take hours to notice a lost connection.
 * It waits a little for a run that is ending. The file names the run, which may reach one host by two addresses.
 */
const HOLD = `umask 077 && exec 9>>"$1" || exit
if ! grep -qxF "$2" "$1"; then
  for wait in 1 1 1 1 1 none; do
    flock -n 9 && break
    [ $? = 1 ] || exit 1
    [ $wait = none ] && exit ${BUSY}
    sleep $wait
  done
  echo "$2" >"$1"
fi
echo ${HELD}
while timeout 30 sh -c "read -r line"; do :; done`;

export interface Lock {
  readonly address: string;
  /** @throws HostError if the lock has ended with its connection */
  require(): void;
  release(): Promise<void>;
}

/** @param runId unique to this run @throws HostError if another run has the lock */
export async function takeLock(host: Host, runId: string): Promise<Lock> {
  const input = new PassThrough();
  const heartbeat = setInterval(() => input.write("\n"), HEARTBEAT_MS);
  let hasEnded = false;
  const held = Promise.withResolvers<void>();
  const holder = host.uninterrupted
    .run(shell(HOLD, LOCK, runId), input, (stdout) => stdout.includes(HELD) && held.resolve())
    .finally(() => {
      hasEnded = true;
      clearInterval(heartbeat);
    });

  const failure = await Promise.race([held.promise, holder]);
  if (failure?.code === BUSY) {
    throw new HostError(
      `another cluster command is running on ${host.address}`,
      sentence("Repeat this command when that has ended. A run that has lost its connection ends within 30 s."),
    );
  }
  if (failure) throw new HostError(`cannot lock ${LOCK} on ${host.address}`, errorsOf(failure));
  return {
    address: host.address,
    require() {
      if (hasEnded) throw new HostError(`the connection to ${host.address} was lost, and with it this run's lock`);
    },
    async release() {
      clearInterval(heartbeat);
      input.end();
      await holder.catch(() => {});
    },
  };
}

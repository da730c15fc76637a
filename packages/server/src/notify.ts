/**
 * Tells systemd that the service is ready. With `Type=notify`, as in etcd's own unit, systemd accepts the message only
 * from the main process, and Node cannot create the datagram socket that it needs. So systemd-socket-activate creates
 * one for a helper process, which connects it and passes it back; this process then writes the message itself.
 */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { readdirSync, readlinkSync, writeSync } from "node:fs";
import { promisify } from "node:util";
import { systemClock } from "./lib/clock.ts";
import type { Logger } from "./lib/log.ts";

const HELPER_TIMEOUT_MS = 10_000;

/**
 * The helper's program. The socket is its descriptor 3; Node has no class for it, so it borrows that of its standard
 * output. The receiving Node drops the handle, but keeps the descriptor open as long as the channel is.
 */
const HELPER = `
const handle = new process.stdout._handle.constructor(0);
handle.open(3);
new (require("node:net").Socket)({ handle, manualStart: true, readable: false }).connect({ path: process.argv[1].replace(/^@/, "\\0") }, () => {
  process.send("socket", handle);
  process.send({ inode: String(require("node:fs").fstatSync(3, { bigint: true }).ino) });
});
process.on("disconnect", () => process.exit());`;

function descriptorOf(inode: string): number {
  for (const name of readdirSync("/proc/self/fd")) {
    try {
      if (readlinkSync(`/proc/self/fd/${name}`) === `socket:[${inode}]`) return Number(name);
    } catch {
      // Closed in the meantime.
    }
  }
  throw new Error("the helper's socket has not arrived");
}

async function sendFromThisProcess(address: string, message: string): Promise<void> {
  const own = `@etcd-notify-${randomUUID()}`;
  const { PATH = "/usr/bin:/bin" } = process.env;
  const args = ["--datagram", `--listen=${own}`, "--setenv=NODE_CHANNEL_FD", process.execPath, "-e", HELPER, address];
  // It closes all descriptors but the first three, so the channel takes the place of standard input.
  const helper = spawn("systemd-socket-activate", args, { stdio: ["ipc", "pipe", "pipe"], env: { PATH } });
  let trigger: ChildProcess | undefined;
  const failed = new AbortController();
  const { signal } = failed;
  const timer = systemClock.after(HELPER_TIMEOUT_MS, () => failed.abort(new Error("the helper did not answer")));
  helper.on("error", (error) => failed.abort(error));
  helper.on("exit", (code) => failed.abort(new Error(`the helper ended with status ${code}`)));
  // It reports that it listens, and starts the helper when a datagram arrives.
  helper.stderr?.once("data", () => {
    trigger = spawn("systemd-notify", ["START=1"], { stdio: "ignore", env: { PATH, NOTIFY_SOCKET: own } });
    trigger.on("error", (error) => failed.abort(error));
  });
  try {
    const [{ inode }] = (await once(helper, "message", { signal })) as [{ inode: string }];
    writeSync(descriptorOf(inode), message);
  } catch (error) {
    throw signal.aborted ? signal.reason : error;
  } finally {
    timer.cancel();
    trigger?.kill();
    helper.kill();
  }
}

/** Sends `READY=1` to `address`, the value of `NOTIFY_SOCKET`. Rejects if no way works. */
export async function notifyReady(address: string, logger: Logger): Promise<void> {
  try {
    await sendFromThisProcess(address, "READY=1");
  } catch (error) {
    logger.warn("notifying systemd from a child process, which needs NotifyAccess=all in the unit", { error });
    await promisify(execFile)("systemd-notify", ["--ready", `--pid=${process.pid}`]);
  }
}

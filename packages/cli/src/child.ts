// Starts a child process that inherits what it would from a program in Go or C. Node alone would close the inherited
// descriptors, undo `nohup`, and replace bytes that are not UTF-8.
import type { ChildProcess, StdioOptions } from "node:child_process";
import fs from "node:fs";
import { fromBytes } from "@etcd-ts/formats/go/bytes";
import { errnoText } from "@etcd-ts/formats/go/errno";
import type { ChannelChild, Child, ChildChannel, ChildEnd } from "./io.ts";
import { isUnderNohup, NOHUP_VARIABLE } from "./nohup.ts";

const DESCRIPTORS = "/proc/self/fd";
const RAW_BYTE = /[\udc80-\udcff]/gu;

/**
 * Returns the descriptors above 2 that the parent has passed; none without /proc. Call it before anything is opened.
 * Node marks them close-on-exec like its own, which are: for each event loop an epoll, pipes with both ends, and an eventfd.
 */
export function inheritedDescriptors(): readonly number[] {
  const open = new Map<number, string>();
  try {
    for (const fd of fs.readdirSync(DESCRIPTORS).map(Number).sort(ascending)) {
      // The listing has its own descriptor, which is closed by now.
      if (fd > 2 && fs.existsSync(`${DESCRIPTORS}/${fd}`)) open.set(fd, fs.readlinkSync(`${DESCRIPTORS}/${fd}`));
    }
  } catch {
    return [];
  }
  const targets = [...open.values()];
  let isInLoop = false;
  return [...open].flatMap(([fd, target]) => {
    if (target.endsWith("[eventpoll]")) isInLoop = true;
    if (target.endsWith("[eventfd]")) isInLoop = false;
    const hasBothEnds = target.startsWith("pipe:") && targets.indexOf(target) !== targets.lastIndexOf(target);
    return target.startsWith("anon_inode:") || (isInLoop && hasBothEnds) ? [] : fd;
  });
}

const ascending = (a: number, b: number): number => a - b;

/** Returns the variables whose values are not UTF-8, as NAME=VALUE with their exact bytes. */
function rawVariables(): readonly string[] {
  if (!Object.values(process.env).some((value) => value?.includes("\ufffd"))) return [];
  if (!fs.existsSync("/proc/self/environ")) return [];
  const all = fromBytes(fs.readFileSync("/proc/self/environ")).split("\0");
  return all.filter((each) => /^[A-Za-z_]\w*=/.test(each) && each.match(RAW_BYTE));
}

/** Lets a shell do what `spawn` cannot, if anything of that is needed. */
function withShell({ words, env }: Child): readonly string[] {
  if (process.platform === "win32") return words;
  const variables = rawVariables().filter((each) => !Object.hasOwn(env, each.slice(0, each.indexOf("="))));
  const ignoresHangup = isUnderNohup();
  const isNeeded = ignoresHangup || variables.length > 0 || words.some((word) => word.match(RAW_BYTE));
  if (!isNeeded || !fs.existsSync("/bin/sh")) return words;
  const printed = (byte: string): string => `'"$(printf '\\${(byte.charCodeAt(0) & 0xff).toString(8)}')"'`;
  const quoted = (word: string): string => `'${word.replaceAll("'", "'\\''").replace(RAW_BYTE, printed)}'`;
  const steps = [
    ...(ignoresHangup ? ["trap '' HUP", `export ${NOHUP_VARIABLE}=1`] : []),
    ...variables.map((each) => `export ${quoted(each)}`),
  ];
  return ["/bin/sh", "-c", [...steps, `exec ${words.map(quoted).join(" ")}`].join("\n")];
}

export async function runChild(
  given: Child,
  descriptors: readonly number[],
  onStarted?: (child: ChildProcess) => void,
  channel?: { readonly isFed: boolean },
): Promise<ChildEnd> {
  const { spawn } = await import("node:child_process");
  const [command = "", ...args] = withShell(given);
  const further = Array.from({ length: (descriptors.at(-1) ?? 2) - 2 }, (_, i) =>
    descriptors.includes(i + 3) ? i + 3 : "ignore",
  );
  const input = channel?.isFed ? "pipe" : given.hasInput ? "inherit" : "ignore";
  const stdio: StdioOptions = [input, "inherit", "inherit", ...further, ...(channel ? (["ipc"] as const) : [])];
  return new Promise((resolve) => {
    const fail = (error: NodeJS.ErrnoException): void => {
      const { code } = error;
      const cause = code === undefined || code === "ENOENT" ? undefined : errnoText(error);
      const reason =
        command.includes("/") || code === "E2BIG"
          ? `fork/exec ${command}: ${cause ?? "no such file or directory"}`
          : `exec: "${command}": executable file not found in $PATH`;
      resolve({ kind: "notStarted", reason });
    };
    let child: ChildProcess;
    try {
      child = spawn(command, args, { stdio, serialization: "advanced", env: { ...process.env, ...given.env } });
    } catch (error) {
      // Node reports only some failures as an event, and throws the others.
      fail(error as NodeJS.ErrnoException);
      return;
    }
    child.on("error", fail);
    child.on("exit", (code, killedBy) => {
      resolve(killedBy === null ? { kind: "exited", code: code ?? 1 } : { kind: "killed", signal: killedBy });
    });
    onStarted?.(child);
  });
}

export function openChild({ words, isFed }: ChannelChild, descriptors: readonly number[]): Promise<ChildChannel> {
  return new Promise((resolve, reject) => {
    const channelOf = (child: ChildProcess): ChildChannel => ({
      // A failure means that the child has ended, which `closed` reports.
      send: (message) => void child.send(message, () => {}),
      onMessage: (listener) => void child.on("message", listener),
      closed,
      input: child.stdin ?? undefined,
      async [Symbol.asyncDispose]() {
        child.stdin?.destroy();
        if (child.connected) child.disconnect();
        await closed;
      },
    });
    const started = (child: ChildProcess): void => void child.once("spawn", () => resolve(channelOf(child)));
    const closed = runChild({ words, env: {}, hasInput: true }, descriptors, started, { isFed }).then((end) => {
      if (end.kind === "notStarted") return end.reason;
      return end.kind === "killed" ? `etcdutl was killed by ${end.signal}` : `etcdutl has exited with code ${end.code}`;
    });
    closed.then((reason) => reject(new Error(reason)), reject);
  });
}

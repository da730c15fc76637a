// Starts a child process that inherits what it would from a program in Go or C. Node alone would close the inherited
// descriptors, undo `nohup`, and replace bytes that are not UTF-8.
import type { ChildProcess, StdioOptions } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import tty from "node:tty";
import { fromBytes } from "@etcd-ts/formats/go/bytes";
import { errnoText } from "@etcd-ts/formats/go/errno";
import type { ChannelChild, Child, ChildChannel, ChildEnd } from "./io.ts";
import { isUnderNohup, NOHUP_VARIABLE } from "./nohup.ts";

const DESCRIPTORS = "/proc/self/fd";
const NOHUP = "/usr/bin/nohup";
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

function isExecutable(file: string): boolean {
  try {
    fs.accessSync(file, fs.constants.X_OK);
    return fs.statSync(file).isFile();
  } catch {
    return false;
  }
}

function canStart(program: string): boolean {
  if (program.includes("/")) return isExecutable(program);
  return (process.env.PATH ?? "/usr/bin:/bin").split(":").some((folder) => isExecutable(path.join(folder, program)));
}

/** Lets another program do what `spawn` cannot, if anything of that is needed. */
function withLauncher({ words, env, hasInput }: Child): readonly string[] {
  if (process.platform === "win32") return words;
  const variables = rawVariables().filter((each) => !Object.hasOwn(env, each.slice(0, each.indexOf("="))));
  if (variables.length > 0 || words.some((word) => word.match(RAW_BYTE))) return withShell(words, variables);
  // A launcher would report a missing program in its own words, and with the exit code 127.
  if (!isUnderNohup() || !canStart(words[0] ?? "")) return words;

  // Unlike a shell, nohup leaves the environment as it is. But it redirects a terminal, and on macOS it leaves the session.
  const hasTerminal = (hasInput ? [0, 1, 2] : [1, 2]).some((fd) => tty.isatty(fd));
  const canUseNohup = process.platform === "linux" && !hasTerminal && isExecutable(NOHUP);
  return canUseNohup ? [NOHUP, ...words] : withShell(words, []);
}

/** @param variables NAME=VALUE for those that `spawn` would alter */
function withShell(words: readonly string[], variables: readonly string[]): readonly string[] {
  // dash drops exported functions, and variables with a dot or a hyphen. With -p, bash passes them on without running any.
  const shell = isExecutable("/bin/bash") ? ["/bin/bash", "--norc", "-p"] : ["/bin/sh"];
  if (!isExecutable(shell[0] as string)) return words;

  const printed = (byte: string): string => `'"$(printf '\\${(byte.charCodeAt(0) & 0xff).toString(8)}')"'`;
  const quoted = (word: string): string => `'${word.replaceAll("'", "'\\''").replace(RAW_BYTE, printed)}'`;
  // The script is one argument, and Linux limits each to 128 kB. So it holds the words only up to the last raw byte.
  const spelt = words.findLastIndex((word) => word.match(RAW_BYTE)) + 1;
  const steps = [
    ...(isUnderNohup() ? ["trap '' HUP"] : []),
    ...variables.map((each) => `export ${quoted(each)}`),
    `exec ${words.slice(0, spelt).map(quoted).join(" ")} "$@"`,
  ];
  return [...shell, "-c", steps.join("\n"), "sh", ...words.slice(spelt)];
}

export async function runChild(
  given: Child,
  descriptors: readonly number[],
  onStarted?: (child: ChildProcess) => void,
  channel?: { readonly isFed: boolean },
): Promise<ChildEnd> {
  const { spawn } = await import("node:child_process");
  const [command = "", ...args] = withLauncher(given);
  const env = { ...process.env, ...(isUnderNohup() && { [NOHUP_VARIABLE]: "1" }), ...given.env };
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
      // Node starts no batch file, because cmd would interpret its arguments.
      const mayBeBatch = process.platform === "win32" && /^(?:\.bat|\.cmd)?$/i.test(path.extname(command));
      const advice = mayBeBatch ? `. If it is a .bat or .cmd file, write "-- cmd /c" before it` : "";
      resolve({ kind: "notStarted", reason: reason + advice });
    };
    let child: ChildProcess;
    try {
      child = spawn(command, args, { stdio, serialization: "advanced", env });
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

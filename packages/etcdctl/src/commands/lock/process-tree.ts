/**
 * Finds and signals a command's processes. A process group would be simpler, but Node can create one only together with
 * a session, which would take the terminal and Ctrl-C away from the command.
 */
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import { terminalText, toBytes } from "@etcd-ts/cli";

/** Time between two searches for processes that are ending. */
export const POLL_MS = 100;
/** A signal takes about this many ticks of 10 ms to reach its handler. */
const SIGNAL_TICKS = 1;

interface Process {
  readonly pid: number;
  readonly parentPid: number;
  /** Tells the process from a later one with the same PID. */
  readonly startedAt: number;
  readonly groupId: number;
  /** The group that may read the process's terminal. */
  readonly foregroundId: number;
  readonly name: string;
  /** A stopped process does not act on a signal until it is continued. */
  readonly isStopped: boolean;
}

export interface JobProcess extends Omit<Process, "groupId" | "foregroundId"> {
  readonly isInToolsGroup: boolean;
}

export type Tree = Pick<ProcessTree, "rootPid" | "find" | "signal" | "now">;

export const processNames = (processes: readonly JobProcess[]): string =>
  processes.map(({ pid, name }) => (name === "" ? pid : `${pid} (${terminalText(name)})`)).join(", ");

/** Returns nothing for a process that has ended, or that belongs to another user. */
function procFile(pid: number | string, name: string): Buffer {
  try {
    return fs.readFileSync(`/proc/${pid}/${name}`);
  } catch {
    return Buffer.alloc(0);
  }
}

function processAt(pid: string): Process[] {
  const stat = procFile(pid, "stat").toString();
  // The fields of proc_pid_stat(5), from the third on. The name before them may contain anything.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  if (stat === "" || fields[0] === "Z") return [];
  return [
    {
      pid: Number(pid),
      parentPid: Number(fields[1]),
      startedAt: Number(fields[19]),
      groupId: Number(fields[2]),
      foregroundId: Number(fields[5]),
      name: stat.slice(stat.indexOf("(") + 1, stat.lastIndexOf(")")),
      isStopped: fields[0] === "T",
    },
  ];
}

const fromProc = (): Process[] =>
  fs
    .readdirSync("/proc")
    .filter((name) => /^\d+$/.test(name))
    .flatMap(processAt);

export function fromPs(): Process[] {
  const columns = ["pid=", "ppid=", "pgid=", "tpgid=", "stat=", "lstart=", "ucomm="].flatMap((column) => [
    "-o",
    column,
  ]);
  const { stdout } = spawnSync("/bin/ps", ["-A", ...columns], { encoding: "utf8", env: { LC_ALL: "C" } });
  const rows = (stdout ?? "").matchAll(/^ *(\d+) +(\d+) +(\d+) +(-?\d+) +([^Z ])\S* +(.+? \d{4}) +(.*?) *$/gm);
  return [...rows].map(([, pid, parentPid, groupId, foregroundId, state, start = "", name = ""]) => ({
    pid: Number(pid),
    parentPid: Number(parentPid),
    startedAt: Date.parse(start),
    groupId: Number(groupId),
    foregroundId: Number(foregroundId),
    name,
    isStopped: state === "T",
  }));
}

/** A /proc that was mounted for another PID namespace has other numbers. */
const hasOwnProc = (): boolean => Number.parseInt(procFile("self", "stat").toString(), 10) === process.pid;

function listProcesses(): Process[] {
  if (process.platform === "linux") return hasOwnProc() ? fromProc() : [];
  return process.platform === "win32" ? [] : fromPs();
}

/** Returns false if another process group has this process's terminal, as after `&`. */
export function isInForeground(): boolean {
  const tool = listProcesses().find(({ pid }) => pid === process.pid);
  return tool === undefined || tool.foregroundId <= 0 || tool.foregroundId === tool.groupId;
}

export class ProcessTree {
  /** The command's own process, for as long as it runs. */
  rootPid: number | undefined;
  readonly #marks: readonly Buffer[];
  readonly #list: () => Process[];
  /** Start times by PID. A process stays known when its parent ends. */
  #known = new Map<number, number>();

  /** @param marks variables that only this command has; on Linux, they identify a process whose parent has ended */
  constructor(marks: Readonly<Record<string, string>>, list = listProcesses) {
    this.#marks = Object.entries(marks).map(([name, value]) => Buffer.from(toBytes(`${name}=${value}\0`)));
    this.#list = list;
  }

  /** Returns the processes that are running now, beginning with the command's own. */
  find(): JobProcess[] {
    const all = this.#list();
    const tool = all.find(({ pid }) => pid === process.pid);
    const ownStart = tool?.startedAt ?? 0;
    const younger = all.filter(({ pid, startedAt }) => pid !== process.pid && startedAt >= ownStart);

    const found = new Set(this.rootPid === undefined ? [] : [this.rootPid]);
    for (const { pid, startedAt } of younger) {
      if (this.#known.get(pid) === startedAt || this.#isMarked(pid)) found.add(pid);
    }
    // The iteration also visits what it adds.
    for (const parent of found) for (const { pid, parentPid } of younger) if (parentPid === parent) found.add(pid);

    this.#known = new Map(younger.filter(({ pid }) => found.has(pid)).map(({ pid, startedAt }) => [pid, startedAt]));
    return [...found].map((pid) => {
      const listed = younger.find((each) => each.pid === pid);
      if (listed) return { ...listed, isInToolsGroup: listed.groupId === tool?.groupId };
      // Without a list, only the command is known, as it was started.
      return { pid, parentPid: process.pid, startedAt: 0, name: "", isStopped: false, isInToolsGroup: true };
    });
  }

  /** Returns the `startedAt` of a process that answers a signal which was noticed at `uptime`; Infinity if that is unknown. */
  now(uptime = procFile(".", "uptime").toString()): number {
    const ticks = Math.round(Number.parseFloat(uptime) * 100) - SIGNAL_TICKS;
    const [tool] = processAt(String(process.pid));
    // Some containers have an uptime of their own, but the host's start times.
    return tool && ticks >= tool.startedAt ? ticks : Number.POSITIVE_INFINITY;
  }

  #isMarked(pid: number): boolean {
    const environment = procFile(pid, "environ");
    return this.#marks.length > 0 && this.#marks.every((mark) => environment.includes(mark));
  }

  /** Windows has no signals, so there each one ends the processes at once. */
  signal(name: NodeJS.Signals, processes: readonly JobProcess[] = this.find()): void {
    for (const { pid, isStopped } of processes) {
      if (process.platform === "win32") spawnSync("taskkill", ["/T", "/F", "/PID", String(pid)], { stdio: "ignore" });
      try {
        process.kill(pid, name);
        if (isStopped) process.kill(pid, "SIGCONT");
      } catch {
        // It has ended, or it belongs to another user, in which case `find` goes on reporting it.
      }
    }
  }
}

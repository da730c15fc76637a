// Tells a call that takes long from one that hangs. A program that waits for its disk cannot report that itself.
import fs from "node:fs";

/** An idle Node process stays below both, although it reads heartbeats and runs timers. */
const WORK_BYTES_MIN = 4096;
const WORK_TICKS_MIN = 3;

interface Usage {
  /** Read by system calls, or from a disk into a mapping. */
  readonly bytes: number;
  /** Of the processor, in hundredths of a second. */
  readonly ticks: number;
}

function readProc(pid: number, name: string): string {
  try {
    return fs.readFileSync(`/proc/${pid}/${name}`, "latin1");
  } catch {
    return "";
  }
}

/** Includes its descendants, because a tool may run behind a script. */
function usageOf(pid: number): Usage {
  const sum = (texts: readonly string[]): number => texts.reduce((total, text) => total + Number(text), 0);
  const stat = readProc(pid, "stat");
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  const children = (readProc(pid, `task/${pid}/children`).match(/\d+/g) ?? []).map(Number).map(usageOf);
  const bytes = sum(readProc(pid, "io").match(/(?<=^(?:rchar|read_bytes): )\d+/gm) ?? []);
  return children.reduce((all, child) => ({ bytes: all.bytes + child.bytes, ticks: all.ticks + child.ticks }), {
    bytes,
    ticks: sum(fields.slice(11, 13)),
  });
}

/** The programs that this process has started. */
export class Programs {
  readonly #usages = new Map<number, Usage>();

  /** Watches a program until the result is disposed of. */
  readonly add = (pid: number): Disposable => {
    this.#usages.set(pid, { bytes: 0, ticks: 0 });
    return { [Symbol.dispose]: () => void this.#usages.delete(pid) };
  };

  /** Returns whether any has read or computed since the last look. */
  haveWorked(): boolean {
    let hasWorked = false;
    for (const [pid, before] of this.#usages) {
      const now = usageOf(pid);
      hasWorked ||= now.bytes - before.bytes >= WORK_BYTES_MIN || now.ticks - before.ticks >= WORK_TICKS_MIN;
      this.#usages.set(pid, now);
    }
    return hasWorked;
  }

  /** Returns whether this process waits for a file or for another program. Its waits for the network have timeouts. */
  mayHangElsewhere(): boolean {
    const kinds = process.getActiveResourcesInfo();
    const hasOtherProgram = kinds.filter((kind) => kind === "ProcessWrap").length > this.#usages.size;
    return hasOtherProgram || kinds.some((kind) => kind.startsWith("FSReq"));
  }
}

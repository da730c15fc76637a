/** Priority of background threads. */
import os from "node:os";

/** Added to the niceness; leaves about a third of a normal share when the CPU is fully used. */
const NICENESS = 5;

/** Lowers the priority of the calling thread where the system allows it, so that requests come first on a busy CPU. */
export function lowerPriority(): void {
  // Linux has a priority per thread; elsewhere this would affect the whole process.
  if (process.platform !== "linux") return;
  try {
    os.setPriority(os.getPriority() + NICENESS);
  } catch {
    // The process already has the lowest priority.
  }
}

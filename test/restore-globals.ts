/** Undoes a file's spies, variables and timers, because the next file of unit tests runs in the same process. */
import { afterAll, vi } from "vitest";

afterAll(() => {
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
  vi.useRealTimers();
});

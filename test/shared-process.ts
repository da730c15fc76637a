/** Keeps a file of unit tests from affecting the next one, which runs in the same process. */
import os from "node:os";
import { afterAll, vi } from "vitest";

// Bulk commands lower the priority of their process, and only root could raise it again.
os.setPriority = () => {};

afterAll(() => {
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
  vi.useRealTimers();
});

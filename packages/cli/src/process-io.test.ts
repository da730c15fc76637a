import tty from "node:tty";
import { expect, test, vi } from "vitest";
import { processIo } from "./process-io.ts";

test("asking a pipe for its width does not create process.stdout, which would make it non-blocking", () => {
  using _isatty = vi.spyOn(tty, "isatty").mockReturnValue(false);
  const { out } = processIo([]);
  using stdout = vi.spyOn(process, "stdout", "get");
  expect(out.columns).toBeUndefined();
  expect(stdout).not.toHaveBeenCalled();
});

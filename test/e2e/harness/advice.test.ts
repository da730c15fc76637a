import { expect, test, vi } from "vitest";
import { commandsIn, followAdvice, runInstalled, shellLineOf } from "./advice.ts";

test("commandsIn() finds the commands of an output, and leaves its sentences out", () => {
  const output = [
    "Error: etcdctl-ts cannot do that",
    "1. Set the data aside:",
    "   mv a \\",
    "     b",
    "  $ etcdctl-ts alarm list",
    "To undo, run: etcdctl-ts revert --rev=4 k",
    "Use `etcdutl-ts verify a` first.",
  ];
  expect(commandsIn(output.join("\n"))).toEqual([
    "mv a b",
    "etcdctl-ts alarm list",
    "etcdctl-ts revert --rev=4 k",
    "etcdutl-ts verify a",
  ]);
});

test("shellLineOf() treats percent signs as cron does", () => {
  expect(shellLineOf("0 3 * * 6  echo 30\\% $(date +%F)")).toBe("echo 30% $(date +");
});

test("followAdvice() runs what an installed tool prints, and then the check", async () => {
  const check = vi.fn();
  await followAdvice((await runInstalled("etcdctl", ["salvage", "--help"])).stderr, { check });
  expect(check).toHaveBeenCalledWith(expect.stringContaining("etcdutl-ts salvage"));
});

test.each([
  ["a stock name", ["etcdctl version"], /ended with 127/],
  ["a misspelled flag", ["etcdctl-ts version --clutser"], /unknown flag/],
  ["a cron line that does not find Node", ["0 3 * * 6  /usr/local/bin/etcdctl-ts version"], /node: not found/],
  ["a cron line without a path", ["0 3 * * 6  etcdctl-ts version"], /ended with 127/],
  ["an output without a command", "All is well.", /no command/],
])("followAdvice() fails for %s", async (_, advice, message) => {
  await expect(followAdvice(advice, { check: vi.fn() })).rejects.toThrow(message);
});

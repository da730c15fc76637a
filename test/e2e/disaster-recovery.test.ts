/** Runs all command blocks of docs/operating/recovery.md in one shell, in order. */
import { expect, it } from "vitest";
import { codeBlocks, onFreePorts, runScript } from "./harness/doc-blocks.ts";
import { ourBin } from "./harness/processes.ts";

it("all command blocks of docs/operating/recovery.md work as described", async () => {
  const blocks = codeBlocks("docs/operating/recovery.md", "sh");
  expect(blocks.length).toBeGreaterThan(10);
  const output = await runScript(async (folder) => {
    const script = await onFreePorts(blocks.map((block, i) => `echo "== block ${i + 1}"\n${block}`).join("\n"));
    return { script, env: { PATH: `${ourBin}:${process.env["PATH"]}`, HOME: folder } };
  });
  expect(output).toMatch(/exit code 0$/);
  for (const text of ["value 3", "before the loss", "exit code 20", "would restore", "would defragment", "clean"]) {
    expect(output).toContain(text);
  }
  expect(output.match(/== block/g)?.length).toBe(blocks.length);
}, 900_000);

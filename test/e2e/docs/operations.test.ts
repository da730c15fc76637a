/** Runs the command blocks of the runbooks in order, each part in one shell, on the cluster that its stage sets up. */
import { expect, it } from "vitest";
import { codeBlocks, onFreePorts, runbooks, runScript } from "../harness/doc-blocks.ts";
import { ourBin, SHARED_CACHE } from "../harness/processes.ts";
import { shapeOf, stagePage, stages } from "./stage.ts";

it("every page with command blocks has a stage from its first block on", () => {
  const shown = runbooks().filter((page) => codeBlocks(`docs/${page}`, "sh").length > 0);
  expect(stages.flatMap(({ page, heading }) => (heading ? [] : page)).sort()).toEqual(shown.sort());
});

/** `moving.sh` needs the real etcd, and has its own test. */
const names = stages.map(({ name }) => name).filter((name) => name !== "moving.sh");

it.each(names)("the command blocks of the stage %s work as described", async (name) => {
  const { script, outputs, shownLines } = stagePage(name);
  const output = await runScript(async (home) => ({
    script: await onFreePorts(script),
    env: { PATH: `${ourBin}:${process.env["PATH"]}`, HOME: home, ...SHARED_CACHE },
  }));
  expect(output).toMatch(/exit code 0$/);
  expect(outputs.length).toBeGreaterThan(0);
  for (const text of outputs) expect(output).toContain(text);
  const printed = new Set(output.split("\n").map(shapeOf));
  const missing = shownLines.filter((line) => !printed.has(shapeOf(line)));
  expect(missing, output).toEqual([]);
});

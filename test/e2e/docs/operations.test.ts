/** Runs the command blocks of each page in docs/operating/ in one shell, in order, on the cluster that its stage sets up. */
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { codeBlocks, onFreePorts, runScript } from "../harness/doc-blocks.ts";
import { ourBin, repoRoot, SHARED_CACHE } from "../harness/processes.ts";
import { shapeOf, stagePage } from "./stage.ts";

const folder = "docs/operating";
/** `moving.md` needs the real etcd, and has its own test. */
const pages = fs
  .readdirSync(path.join(repoRoot, folder))
  .filter((name) => name !== "moving.md" && codeBlocks(`${folder}/${name}`, "sh").length > 0);

it.each(pages)(`all command blocks of ${folder}/%s work as described`, async (page) => {
  const { script, outputs, shownLines } = stagePage(page);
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

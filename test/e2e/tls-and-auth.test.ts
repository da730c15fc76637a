/** Runs all command blocks of docs/operating/tls-and-auth.md in one shell, in order. */
import { spawnSync } from "node:child_process";
import { expect, it } from "vitest";
import { codeBlocks, onFreePorts, runScript } from "./harness/doc-blocks.ts";
import { ourBin } from "./harness/processes.ts";

const hasOpenssl = spawnSync("openssl", ["version"]).status === 0;

it.skipIf(!hasOpenssl)("all command blocks of docs/operating/tls-and-auth.md work as described", async () => {
  const output = await runScript(async (folder) => ({
    script: await onFreePorts(codeBlocks("docs/operating/tls-and-auth.md", "sh").join("\n")),
    env: { PATH: `${ourBin}:${process.env["PATH"]}`, HOME: folder },
  }));
  expect(output).toMatch(/exit code 0$/);
  const texts = ["Authentication Enabled\n", "Error: etcdserver: permission denied\n", "/config/color\nblue\n"];
  for (const text of [...texts, "root needs a new certificate\n"]) expect(output).toContain(text);
});

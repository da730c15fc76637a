/** Runs all command blocks of docs/server/moving.md in one shell, in order, with the real etcd as the other server. */
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { Authority } from "../harness/certificates.ts";
import { onFreePorts, runScript } from "../harness/doc-blocks.ts";
import { ourBin, realBin, repoRoot, SHARED_CACHE } from "../harness/processes.ts";
import { stagePage } from "./stage.ts";

const manifest = fs.readFileSync(path.join(repoRoot, "test/e2e/testdata/kubeadm-etcd.yaml"), "utf8");

it.skipIf(!realBin)(
  "all command blocks of docs/server/moving.md work as described (needs ETCD_REAL_BIN)",
  async () => {
    const { script, outputs } = stagePage("moving.sh");
    const output = await runScript(async (folder) => {
      const pki = path.join(folder, "node/etc/kubernetes/pki/etcd");
      fs.mkdirSync(pki, { recursive: true });
      const authority = await Authority.create(pki);
      for (const name of ["server", "peer", "healthcheck-client"]) await authority.issue(name, name);
      const local = script.replace("@manifest\n", () => manifest).replaceAll("/opt/etcd-ts/bin", ourBin);
      const env = { PATH: `${ourBin}:${process.env["PATH"]}`, HOME: folder, ...SHARED_CACHE, ETCD_REAL_BIN: realBin };
      return { script: await onFreePorts(local), env };
    });
    expect(output).toMatch(/exit code 0$/);
    for (const text of outputs) expect(output).toContain(text);
    // Before the first move and after each one, all three members have the same hash.
    const hashes = [...output.matchAll(/^http:\S+, (\d+)\nhttp:\S+, (\d+)\nhttp:\S+, (\d+)$/gm)];
    expect(hashes).toHaveLength(3);
    for (const [, a, b, c] of hashes) expect([b, c]).toEqual([a, a]);
  },
  900_000,
);

import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { createSecureContext } from "node:tls";
import { expect, it, onTestFinished, vi } from "vitest";
import { systemClock } from "../lib/clock.ts";
import { silentLogger } from "../lib/log.ts";
import { systemRandom } from "../lib/random.ts";
import { selfSignedFiles } from "./self-signed.ts";

it.each(["cert", "key"])("selfSignedFiles() recovers from a start that wrote only a part of %s.pem", async (name) => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "self-signed-"));
  onTestFinished(() => fs.rmSync(folder, { recursive: true }));
  const create = () =>
    selfSignedFiles({
      folder,
      hosts: ["127.0.0.1:1"],
      validityYears: 1,
      clock: systemClock,
      random: systemRandom,
      logger: silentLogger,
    });
  // Leaves a key that does not match the next certificate.
  fs.rmSync((await create()).certFile);
  const { writeFileSync } = fs;
  const interrupted = vi.spyOn(fs, "writeFileSync").mockImplementation((file, content) => {
    const isTorn = String(file).includes(`${name}.pem`);
    writeFileSync(file, isTorn ? "-----" : content);
    if (isTorn) throw new Error("interrupted");
  });
  await expect(create().finally(() => interrupted.mockRestore())).rejects.toThrow("interrupted");
  const { certFile, keyFile } = await create();
  expect(() => createSecureContext({ cert: fs.readFileSync(certFile), key: fs.readFileSync(keyFile) })).not.toThrow();
});

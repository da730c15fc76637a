/**
 * Replays sessions recorded with the real tools and compares the output. The recordings are beside the checkout;
 * without them the tests are skipped. There is one test per combination of tools and server.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { describe, expect, it } from "vitest";
import { cleanEnvironment, ourBin, realBin, recordedBin, sharedFolder } from "../harness/processes.ts";

async function replay(args: string[]): Promise<{ code: number | null; output: string }> {
  const runner = path.join(sharedFolder as string, "conformance", "run.mjs");
  const child = spawn(process.execPath, [runner, "--check", "-j", "2", "--slow", "2", ...args], {
    env: cleanEnvironment({}),
    stdio: ["ignore", "pipe", "pipe"],
  });
  let output = "";
  child.stdout.on("data", (chunk: Buffer) => {
    output += chunk.toString();
  });
  child.stderr.on("data", (chunk: Buffer) => {
    output += chunk.toString();
  });
  const [code] = (await once(child, "close")) as [number | null];
  return { code, output };
}

describe("conformance", () => {
  // `--no-real` omits the few steps that depend on the real server's database file or on its panics.
  it.skipIf(!sharedFolder)(
    "our tools match the recordings on our server",
    async () => {
      const { code, output } = await replay(["--bin", ourBin, "--no-real"]);
      expect(code, output.slice(-6000)).toBe(0);
    },
    900_000,
  );

  it.skipIf(!sharedFolder || !realBin)(
    "our etcdctl matches the recordings on the real server",
    async () => {
      const real = realBin as string;
      const etcdutl = path.join(real, "etcdutl");
      const args = ["--bin", ourBin, "--etcdutl", etcdutl, "--server-bin", real, "--only", "^(?!utl-)"];
      const { code, output } = await replay(args);
      expect(code, output.slice(-6000)).toBe(0);
    },
    900_000,
  );

  it.skipIf(!sharedFolder || !recordedBin)(
    "the real etcdctl matches the recordings on our server",
    async () => {
      const args = ["--bin", recordedBin as string, "--server-bin", ourBin, "--no-real", "--only", "^(?!utl-)"];
      const { code, output } = await replay(args);
      expect(code, output.slice(-6000)).toBe(0);
    },
    900_000,
  );
});

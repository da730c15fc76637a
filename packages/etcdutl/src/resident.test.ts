import { spawnSync } from "node:child_process";
import { hash } from "node:crypto";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { Readable } from "node:stream";
import type { Call, Io } from "@etcd-ts/cli";
import { COMPARE_ARGUMENT, SHA256_ARGUMENT } from "@etcd-ts/cli/operations";
import { expect, it, vi } from "vitest";
import type { ToolIo } from "./context.ts";
import { runResident } from "./resident.ts";
import { runCli } from "./run.ts";

/** Returns the replies, without the greeting and the signs of progress. */
async function send(call: Call, run: (io: ToolIo) => Promise<number>): Promise<unknown[]> {
  const lines: string[] = [];
  const input = { pieces: () => Readable.from([Buffer.from(`${JSON.stringify({ id: 1, ...call })}\n`)]) };
  const io = { env: {}, input, out: { write: (line: string) => lines.push(line) }, treatOutputAs() {} };
  await runResident(io as unknown as Io, run);
  return lines
    .slice(1)
    .map((line) => JSON.parse(line))
    .filter((reply) => "code" in reply);
}

it.runIf(process.platform === "linux")(
  "the resident etcdutl holds the lock of a job, also after its input has ended",
  async () => {
    using folder = fs.mkdtempDisposableSync(path.join(os.tmpdir(), "resident-"));
    const tryLock = async (): Promise<number> => spawnSync("flock", ["-n", folder.path, "true"]).status ?? 255;
    expect(await send({ words: [], input: "", lock: folder.path }, tryLock)).toMatchObject([{ id: 1, code: 1 }]);
    expect(await tryLock()).toBe(0);
  },
);

it.each([true, false])("the resident etcdutl notes in one pass that a snapshot's own hash is %s", async (isRight) => {
  using folder = fs.mkdtempDisposableSync(path.join(os.tmpdir(), "resident-"));
  const file = path.join(folder.path, "snapshot");
  const content = Buffer.concat([Buffer.alloc(512), hash("sha256", Buffer.alloc(512, isRight ? 0 : 1), "buffer")]);
  fs.writeFileSync(file, content);

  let facts: ToolIo["snapshotFacts"];
  const replies = await send({ words: [SHA256_ARGUMENT, file], input: "" }, (io) => {
    facts = io.snapshotFacts;
    return runCli(io);
  });
  expect([replies, facts?.isVerified(file)]).toMatchObject([[{ stdout: hash("sha256", content) }], isRight]);
  fs.appendFileSync(file, "changed");
  expect(facts?.isVerified(file)).toBe(false);
});

it("the resident etcdutl compares the input of the call, because that of its process has the calls", async () => {
  const pieces = vi.fn(() => Readable.from([]));
  await send({ words: [COMPARE_ARGUMENT], input: "" }, (io) => runCli({ ...io, input: { ...io.input, pieces } }));
  expect(pieces).toHaveBeenCalled();
});

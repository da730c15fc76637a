import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import { systemClock } from "../../lib/clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { openBackend } from "./backend.ts";
import { countedRowBytes } from "./counted-size.ts";
import { Environment } from "./environment.ts";

const BAD_FREE_LIST =
  "MDB_BAD_TXN: Transaction must abort, has a child, or is invalid: freelist entry 27 had bad/duplicate entries, error code 0\n";
const KEY = Buffer.alloc(17, 1);

/** Buffers a row. Each of the next transactions is aborted after its writes, with one of `messages`. */
async function failing(messages: readonly string[]) {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "environment-"));
  const file = { path: path.join(folder, "db.lmdb"), mapSizeBytes: 2 ** 30 };
  const backend = await openBackend({
    ...file,
    clock: systemClock,
    logger: silentLogger,
    onFatal() {},
    commits: "inline",
  });
  const { transact } = Environment.prototype;
  const spy = vi.spyOn(Environment.prototype, "transact");
  onTestFinished(async () => {
    spy.mockRestore();
    await backend.close().catch(() => {});
    fs.rmSync(folder, { recursive: true });
  });
  for (const message of messages) {
    spy.mockImplementationOnce(function (this: Environment, write) {
      transact.call(this, (tally) => {
        write(tally);
        throw new Error(message);
      });
    });
  }
  backend.write((tx) => tx.put("key", KEY, Buffer.from("value")));
  return { backend, file };
}

it("repeats a commit that lmdb has aborted for its list of free pages", async () => {
  const { backend, file } = await failing([BAD_FREE_LIST]);
  await backend.flush();
  expect(Buffer.from(backend.peek("key", KEY) ?? []).toString()).toBe("value");
  await backend.close();
  const reopened = new Environment(file);
  expect(reopened.sizes().rowBytes).toBe(countedRowBytes(KEY.length, "value".length));
  await reopened.close();
});

it.each([[[BAD_FREE_LIST, BAD_FREE_LIST]], [["MDB_CORRUPTED: Located page was wrong type"]]])(
  "reports a commit that fails with %j",
  async (messages) => {
    const { backend } = await failing(messages);
    await expect(backend.flush()).rejects.toThrow(/failed to commit .* MDB_/);
  },
);

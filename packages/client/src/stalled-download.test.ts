import { expect, it, onTestFinished, vi } from "vitest";
import { type CallOptions, connect } from "./index.ts";
import { DOWNLOAD_PAUSE_MS_MAX, DOWNLOAD_START_MS_MAX } from "./limits.ts";
import { FakeServer } from "./testing/fake-server.ts";
import { Code, Maintenance } from "./wire/index.ts";

/** Starts a snapshot whose pieces the test sends, under a clock that the test moves. */
async function download(options: CallOptions = {}) {
  const fake = await FakeServer.start();
  const client = await connect({ endpoints: [fake.endpoint], keepAliveTimeMs: 0 });
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] });
  onTestFinished(async () => {
    client.close();
    vi.useRealTimers();
    await fake[Symbol.asyncDispose]();
  });
  const opened = new Promise<() => void>((resolve) => {
    fake.onStream(Maintenance.methods.snapshot, (stream) => resolve(() => stream.send({ blob: Buffer.alloc(32_768) })));
  });
  const pieces = client.serverStream(Maintenance.methods.snapshot, {}, options);
  const first = pieces.next();
  return { pieces, first, send: await opened };
}

/** Lets the time pass once the reader waits for the stream. */
async function pass(ms: number): Promise<void> {
  await new Promise(setImmediate);
  vi.advanceTimersByTime(ms);
}

it("a snapshot that stops fails after a minute", async () => {
  const { pieces, first, send } = await download();
  send();
  await first;
  const second = pieces.next();
  await pass(DOWNLOAD_PAUSE_MS_MAX + 1_000);
  await expect(second).rejects.toMatchObject({
    code: Code.DeadlineExceeded,
    message: expect.stringContaining("has stalled"),
  });
});

it("a snapshot may begin late, arrive slowly, and wait for its reader", async () => {
  const { pieces, first, send } = await download();
  await pass(DOWNLOAD_START_MS_MAX / 2);
  send();
  await first;
  for (let count = 0; count < 3; count++) {
    await pass(10 * DOWNLOAD_PAUSE_MS_MAX);
    const next = pieces.next();
    await pass(DOWNLOAD_PAUSE_MS_MAX - 1_000);
    send();
    expect((await next).done).toBe(false);
  }
});

it("a snapshot that never begins fails", async () => {
  const { first } = await download({ startTimeoutMs: 5_000 });
  await pass(6_000);
  await expect(first).rejects.toThrow("has not begun");
});

import { PassThrough } from "node:stream";
import { expect, it } from "vitest";
import { MemoryBudget } from "../lib/scheduling/memory-budget.ts";
import { readBody } from "./http-client.ts";

it("readBody() cuts off only the largest body when the total size exceeds the limit", async () => {
  const bodies = new MemoryBudget(10_000);
  const read = async (stream: PassThrough) => {
    const held = bodies.open(() => stream.destroy(new Error("evicted")));
    try {
      return (await readBody(stream, 10_000, held)).length;
    } finally {
      held.close();
    }
  };
  const [large, small, late] = [new PassThrough(), new PassThrough(), new PassThrough()];
  const cut = expect(read(large)).rejects.toThrow("evicted");
  large.write(Buffer.alloc(9000));
  const kept = read(small);
  small.end(Buffer.alloc(2000));
  await cut;
  expect(await kept).toBe(2000);
  // The earlier bodies have been released.
  late.end(Buffer.alloc(9000));
  expect(await read(late)).toBe(9000);
});

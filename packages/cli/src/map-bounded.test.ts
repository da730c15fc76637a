import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, test } from "vitest";
import { mapBounded } from "./map-bounded.ts";

const numbers = Array.from({ length: 50 }, (_, i) => i);

test("mapBounded() keeps the order of the items, and runs as many calls at once as it may", async () => {
  let running = 0;
  let peak = 0;
  const doubled = await mapBounded(numbers, 4, async (number) => {
    peak = Math.max(peak, ++running);
    for (let turn = 0; turn <= number % 3; turn++) await nextTurn();
    running--;
    return 2 * number;
  });
  expect([doubled, peak]).toEqual([numbers.map((number) => 2 * number), 4]);
});

test("mapBounded() starts no call after a failure, and leaves none running", async () => {
  const ended: number[] = [];
  const mapping = mapBounded(numbers, 4, async (number) => {
    if (number === 3) throw new Error("refused");
    await nextTurn();
    ended.push(number);
  });
  await expect(mapping).rejects.toThrow("refused");
  expect(ended).toEqual([0, 1, 2]);
});

import { PassThrough } from "node:stream";
import { expect, it } from "vitest";
import { yieldToEventLoop } from "../lib/wait.ts";
import { OrderedAnswers } from "./answer-in-order.ts";

/** Opens a stream of numbers. A negative one is answered at once, and the others when the test settles them. */
function open(answers: OrderedAnswers, numbers: readonly number[]) {
  const requests = new PassThrough({ objectMode: true });
  for (const number of numbers) requests.write(number);
  const begun = new Map<number, PromiseWithResolvers<number>>();
  const written: number[] = [];
  const client = { isReading: true };
  const write = (number: number): boolean => {
    written.push(number);
    return client.isReading;
  };
  const out = { write, drained: () => Promise.withResolvers<void>().promise };
  const served = answers.serve({ requests, out, call: new AbortController() }, (number: number) => {
    const answer = Promise.withResolvers<number>();
    begun.set(number, answer);
    return number < 0 ? number : answer.promise;
  });
  const answer = async (...settled: number[]): Promise<void> => {
    await yieldToEventLoop();
    for (const number of settled) begun.get(number)?.resolve(number);
    await yieldToEventLoop();
  };
  return { answer, begun, client, requests, served, written };
}

it("OrderedAnswers begins a request while earlier ones wait, and answers in order before it ends", async () => {
  const { answer, begun, requests, served, written } = open(new OrderedAnswers(() => 10), [-1, 2, 3, -4]);
  requests.end();
  await answer(3);
  expect([...begun.keys()]).toEqual([-1, 2, 3, -4]);
  expect(written).toEqual([-1]);

  begun.get(2)?.resolve(2);
  await served;
  expect(written).toEqual([-1, 2, 3, -4]);
});

it("OrderedAnswers ends an open stream with its first error, after the answers before it", async () => {
  const { answer, begun, served, written } = open(new OrderedAnswers(() => 10), [1, 2, 3, -4]);
  await answer();
  begun.get(3)?.reject(new Error("third"));
  begun.get(2)?.reject(new Error("second"));
  await answer();
  begun.get(1)?.resolve(1);
  await expect(served).rejects.toThrow("second");
  await answer();
  expect(written).toEqual([1]);
});

it("OrderedAnswers serves one request of each stream beyond its limit, which a client that stops reading frees", async () => {
  const answers = new OrderedAnswers(() => 3);
  const greedy = open(answers, [1, 2, 3, 4]);
  await greedy.answer();
  const other = open(answers, [1, 2, 3]);
  await other.answer();
  expect([greedy.begun.size, other.begun.size]).toEqual([3, 1]);

  greedy.client.isReading = false;
  await greedy.answer(1, 2, 3);
  await other.answer(1);
  expect([greedy.begun.size, other.begun.size]).toEqual([3, 3]);
});

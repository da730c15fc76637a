import { expect, it } from "vitest";
import { LateAnswer } from "./late-answer.ts";

function unanswered() {
  const questions: { signal: AbortSignal; answer(text: string): void }[] = [];
  const ask = (signal: AbortSignal) => new Promise<string>((answer) => questions.push({ signal, answer }));
  return { questions, ask };
}

it("takes the answer to the oldest question in a later round, and leaves no other one open", async () => {
  const [late, { questions, ask }] = [new LateAnswer<string>(), unanswered()];
  for (let round = 0; round < 3; round++) expect(await late.get(ask, 1)).toBeUndefined();
  expect(questions.map(({ signal }) => signal.aborted)).toEqual([false, true, true]);
  questions[0]?.answer("queued");
  expect(await late.get(ask, 1)).toBe("queued");
});

it("does not wait for a question that is never answered, as by a frozen member behind a proxy", async () => {
  const [late, { questions, ask }] = [new LateAnswer<string>(), unanswered()];
  expect(await late.get(ask, 1)).toBeUndefined();
  expect(await late.get(async () => "from another member", 1)).toBe("from another member");
  expect(questions[0]?.signal.aborted).toBe(true);
});

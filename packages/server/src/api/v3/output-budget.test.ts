import { describe, expect, it } from "vitest";
import { yieldToEventLoop } from "../../lib/wait.ts";
import { OutputBudget } from "./output-budget.ts";

/** Lets three workers do 12 pieces of work each. Returns the names of the workers that ran, per event-loop turn. */
async function work(budget: OutputBudget, units: number): Promise<string[][]> {
  const perTurn: string[][] = [[]];
  let isOver = false;
  const worker = async (name: string) => {
    for (let i = 0; i < 12; i++) {
      if (budget.isSpent) await budget.next();
      perTurn.at(-1)?.push(name);
      budget.pay(units);
    }
  };
  const counting = (async () => {
    while (!isOver) {
      await yieldToEventLoop();
      perTurn.push([]);
    }
  })();
  await Promise.all(["a", "b", "c"].map(worker));
  isOver = true;
  await counting;
  const worked = perTurn.filter((names) => names.length > 0);
  expect(worked.flat()).toHaveLength(36);
  return worked;
}

describe("OutputBudget", () => {
  it("limits the work per turn of the event loop, and gives every caller a share", async () => {
    const worked = await work(new OutputBudget(9), 1);
    for (const names of worked) expect(names.length).toBeLessThanOrEqual(9);
    expect(new Set(worked[1])).toEqual(new Set(["a", "b", "c"]));
  });

  it("is renewed for a caller that arrives after all others have finished", async () => {
    const budget = new OutputBudget(9);
    budget.pay(9);
    await budget.next();
    budget.pay(9);
    await yieldToEventLoop();
    await yieldToEventLoop();
    if (budget.isSpent) await budget.next();
  });

  it("allows only one piece of work per turn if each piece exceeds the budget", async () => {
    for (const names of await work(new OutputBudget(9), 100)) expect(names).toHaveLength(1);
  });
});

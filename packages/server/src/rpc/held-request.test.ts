import { expect, it } from "vitest";
import { HeldRequest } from "./held-request.ts";

function setUp() {
  const abandoned = { smallBytes: 0, largeBytes: 0, bytesMax: 100_000 };
  const charges: number[] = [];
  const owner = { chargeMemory: (bytes: number) => charges.push(bytes), usesHalfOfBudget: false };
  const hold = (encodedBytes: number, fields = 0) => {
    const request = new HeldRequest(owner, abandoned);
    request.hold(encodedBytes, fields);
    return request;
  };
  return { abandoned, charges, hold, owner };
}

it("replaces the charge for the previous request, and does nothing after the handler has ended", () => {
  const { abandoned, charges, hold } = setUp();
  const request = hold(100, 10);
  request.hold(50, 10);
  request.handlerEnded();
  request.hold(50, 10);
  request.callEnded();
  expect(charges).toEqual([1480, -100]);
  expect(abandoned.smallBytes).toBe(0);
});

it("refuses only large requests while abandoned large requests exceed their limit", () => {
  const { abandoned, hold } = setUp();
  const request = hold(600_000);
  request.callEnded();
  expect(() => hold(100, 1000)).toThrow("too many requests");
  hold(100);
  request.handlerEnded();
  expect(abandoned.largeBytes).toBe(0);
});

it("refuses new calls, but not open streams, while abandoned small requests exceed their limit", () => {
  const { hold } = setUp();
  const stream = hold(10);
  for (const request of Array.from({ length: 30 }, () => hold(10))) request.callEnded();
  expect(() => hold(10)).toThrow("too many requests");
  stream.hold(10, 0);
});

it("refuses the large requests of a connection that uses half of the budget", () => {
  const { hold, owner } = setUp();
  owner.usesHalfOfBudget = true;
  hold(100);
  expect(() => hold(100_000)).toThrow("too many requests");
});

import { expect, it } from "vitest";
import { HeldRequest } from "./held-request.ts";

function setUp() {
  const abandoned = { bytes: 0, bytesMax: 1_000_000 };
  const charges: number[] = [];
  const hold = (encodedBytes: number, fields = 0) => {
    const request = new HeldRequest({ chargeMemory: (bytes) => charges.push(bytes) }, abandoned);
    request.hold(encodedBytes, fields);
    return request;
  };
  return { abandoned, charges, hold };
}

it("charges the connection for the newest request of a call", () => {
  const { abandoned, charges, hold } = setUp();
  const request = hold(100, 10);
  request.hold(50, 10);
  request.handlerEnded();
  request.callEnded();
  expect(charges).toEqual([1480, -100]);
  expect(abandoned.bytes).toBe(0);
});

it("refuses large requests first while handlers outlive their calls", () => {
  const { abandoned, hold } = setUp();
  const [first, second] = [hold(600_000), hold(600_000)];
  first.callEnded();
  expect(() => hold(100, 1000)).toThrow("too many requests");
  hold(100);
  second.callEnded();
  expect(() => hold(100)).toThrow("too many requests");
  first.handlerEnded();
  second.handlerEnded();
  expect(abandoned.bytes).toBe(0);
});

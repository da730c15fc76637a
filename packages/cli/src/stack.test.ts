import { expect, it } from "vitest";
import { ERROR, ExitError } from "./exit.ts";
import { stackText } from "./stack.ts";

const explained = (cause: unknown): Error => new ExitError(ERROR, "it failed", { cause });

it.each([
  new TypeError("x is not a function"),
  new RangeError("Maximum call stack size exceeded"),
  explained(new ReferenceError("x is not defined")),
  Object.assign(new Error("disposal failed"), { error: new Error("closed"), suppressed: new TypeError("no x") }),
])("the programming error %s gets the release and its stack", (error) => {
  expect(stackText(error, {})).toMatch(/^This is a bug.*\(etcd-ts [\d.]+, Node [\d.]+\):\n\w+\n +at .*stack\.test\.ts/);
});

it.each([
  new Error("no such key"),
  new RangeError("Array buffer allocation failed"),
  explained(new RangeError("its last record is cut off")),
  explained(Object.assign(new TypeError("Invalid URL"), { code: "ERR_INVALID_URL" })),
])("the expected error %s gets a stack only on request", (error) => {
  expect(stackText(error, {})).toBe("");
  expect(stackText(error, { ETCD_TS_STACK: "1" })).toMatch(/^The error arose here .*stack\.test\.ts/s);
});

it("a stack names each cause once, and shows neither its message nor its fields", () => {
  const cause = Object.assign(new SyntaxError("password: secret\n    at secret"), { code: "BAD", input: "secret" });
  cause.cause = explained(cause);
  const text = stackText(cause.cause, { ETCD_TS_STACK: "1" });
  expect(text.match(/^caused by .*/gm)).toEqual(["caused by SyntaxError BAD"]);
  expect(text).not.toContain("secret");
});

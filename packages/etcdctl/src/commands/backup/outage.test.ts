import { RpcError } from "@etcd-ts/client";
import { Code } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { DEADLINE_TEXT } from "../../errors.ts";
import { outageText } from "./outage.ts";

it("the text for a frozen member has no duration, so that it is logged once", () => {
  const cause = new Error("4 DEADLINE_EXCEEDED: Deadline exceeded after 2.002s");
  expect(outageText(new RpcError(Code.DeadlineExceeded, DEADLINE_TEXT, { cause }), ["a:1", "b:1"])).toBe(
    "no answer from a:1, b:1: context deadline exceeded",
  );
});

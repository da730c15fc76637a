import { expect, it } from "vitest";
import { unknownVersionIn } from "./version.ts";

it("unknownVersionIn() compares versions as numbers", () => {
  expect(["3.6.0", "3.10.0", "10.0.0"].map(unknownVersionIn)).toEqual([undefined, "3.10", "10.0"]);
});

import os from "node:os";
import { expect, it, vi } from "vitest";
import { ownAddresses } from "./index.ts";

it("ownAddresses() returns none where a sandbox forbids netlink", () => {
  expect(ownAddresses().map(({ address }) => address)).toContain("127.0.0.1");
  using _refusal = vi.spyOn(os, "networkInterfaces").mockImplementation(() => {
    throw new Error("Unknown system error 97");
  });
  expect(ownAddresses()).toEqual([]);
});

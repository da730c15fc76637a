import { expect, it } from "vitest";
import { Leases } from "./leases.ts";

it("Leases keeps an unrecorded lease only while a key has it", () => {
  const leases = new Leases([]);
  const change = (key: string, lease: bigint): void => leases.keyChanged(Buffer.from(key), lease);
  change("moved", 1n);
  change("moved", -2n);
  change("deleted", 3n);
  change("deleted", 0n);
  change("plain", 0n);
  for (let i = 0; i < 2000; i++) change(`shared/${i}`, 2n ** 62n);
  change("shared/0", 0n);
  expect(leases.unknown()).toEqual([-2n, 2n ** 62n]);
  expect(leases.result().map(({ id }) => id)).toEqual([-2n, 2n ** 62n]);
});

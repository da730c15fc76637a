import { describe, expect, it } from "vitest";
import { silentLogger } from "../../lib/log.ts";
import { type Member, parseVersion } from "../../membership/index.ts";
import { isDowngraded, nextClusterVersion } from "./cluster-version.ts";

describe("isDowngraded()", () => {
  const ask = (own: string | undefined, others: readonly (string | undefined)[], server = "3.5.9") =>
    isDowngraded({
      cluster: {
        localId: 1n,
        members: () => [1n, ...others.map((_other, i) => BigInt(i + 2))].map((id) => ({ id }) as Member),
        serverVersion: () => "3.5.36",
        version: () => own,
      },
      targetVersion: "3.5.0",
      transport: {
        memberVersion: async (id) => {
          const cluster = others[Number(id) - 2];
          return cluster === undefined ? undefined : { server, cluster };
        },
      },
      logger: silentLogger,
    });

  it.each([
    ["3.5.0", ["3.5.0", "3.5.0"], true],
    ["3.5.0", [], true],
    ["3.6.0", ["3.5.0"], false],
    ["3.5.0", ["3.5.0", "3.6.0"], false],
    ["3.5.0", ["not_decided"], false],
    ["3.5.0", [undefined], false],
    [undefined, [], false],
  ] as const)("own cluster version %s, others %j: %s", async (own, others, expected) => {
    expect(await ask(own, others)).toBe(expected);
  });

  it("waits for a member that still runs the higher version", async () => {
    expect(await ask("3.5.0", ["3.5.0"], "3.6.14")).toBe(false);
  });
});

it.each([
  ["rises once the last member is upgraded", "3.5.0", "3.6.0", "", "3.6.0"],
  ["rises from 3.6 to 3.7", "3.6.0", "3.7.0", "", "3.7.0"],
  ["keeps 3.7 while a member reports 3.6", "3.7.0", "3.6.0", "", undefined],
  ["falls from 3.7 to 3.6 when a downgrade is enabled", "3.7.0", "3.7.0", "3.6.0", "3.6.0"],
  ["does not return to 3.7 during a downgrade", "3.6.0", "3.7.0", "3.6.0", undefined],
  ["keeps 3.6 while a new member reports 3.5", "3.6.0", "3.5.0", "", undefined],
  ["falls when a downgrade is enabled", "3.6.0", "3.6.0", "3.5.0", "3.5.0"],
  ["does not fall while a member is down", "3.6.0", "", "3.5.0", undefined],
  ["does not rise during a downgrade", "3.5.0", "3.6.0", "3.5.0", undefined],
  ["rises to the target of a downgrade after a restore", "3.0.0", "3.5.0", "3.5.0", "3.5.0"],
  ["rises no further than the target of a downgrade", "3.0.0", "3.6.0", "3.5.0", "3.5.0"],
  ["does not fall to 3.4 unless a member runs 3.4", "3.5.0", "3.6.0", "3.4.0", undefined],
])("nextClusterVersion() %s", (_name, current, lowest, targetVersion, expected) => {
  const downgrade = { enabled: targetVersion !== "", targetVersion };
  expect(nextClusterVersion(current, parseVersion(lowest), downgrade)).toBe(expected);
});

import { expect, it } from "vitest";
import type { EtcdServer } from "../../etcdserver/index.ts";
import { silentLogger } from "../../lib/log.ts";
import { checkHealth, healthChecks } from "./health.ts";

it.each([
  ["compares its hash", { state: "intact", text: undefined }, "comparing its hash"],
  ["differs from the leader", { state: "disputed", text: "the members disagree" }, "the members disagree"],
])("a member that holds calls because it %s is alive, but neither ready nor healthy", async (_name, damage, reason) => {
  const server = { damage, isWithholding: true, alarms: () => [], header: () => ({}) } as unknown as EtcdServer;
  const health = (query: string) => checkHealth({ server, logger: silentLogger }, new URLSearchParams(query));
  expect(await health("")).toEqual({ health: "false", reason: expect.stringContaining(reason) });
  expect(() => healthChecks.readyz["data_corruption"]?.(server)).toThrow(reason);

  expect(await health("serializable=true")).toEqual({ health: "true", reason: "" });
  for (const check of Object.values(healthChecks.livez)) await check(server);
});

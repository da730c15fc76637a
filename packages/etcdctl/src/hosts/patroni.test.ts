import { expect, it } from "vitest";
import { type Patroni, progressOf } from "./patroni.ts";
import type { Host } from "./network.ts";

type State = readonly [timeline: number, checkpoint: string, role: "primary" | "replica", replayed: string];

function progress([timeline, checkpoint, role, replayed]: State): Promise<string | undefined> {
  const stdout = `Latest checkpoint location:           ${checkpoint}
Latest checkpoint's TimeLineID:       ${timeline}
Minimum recovery ending location:     ${replayed}\n`;
  const host = { run: async () => ({ stdout }), succeeds: async () => role === "replica" };
  return progressOf(host as unknown as Host, { dataDir: "/data", binDir: "" } as Patroni);
}

it.each<[string, State, State]>([
  ["a later timeline above a former primary", [10, "0/10", "replica", "0/10"], [9, "1/0", "primary", "0/0"]],
  ["a later checkpoint above an earlier one", [1, "0/100", "replica", "0/100"], [1, "0/F0", "replica", "0/F0"]],
  ["a primary above its replica", [1, "0/10", "primary", "0/0"], [1, "0/10", "replica", "0/20"]],
  ["a demoted primary above a replica that lags", [1, "0/10", "replica", "0/100"], [1, "0/10", "replica", "0/20"]],
])("progressOf() ranks %s", async (_, ahead, behind) => {
  expect((await progress(ahead))! > (await progress(behind))!).toBe(true);
});

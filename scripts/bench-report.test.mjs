import { expect, it } from "vitest";
import { summarize } from "../bench/side-by-side/report.mjs";

it("a benchmark row shows the figures of the round that has the median ratio", () => {
  const runsOf = (...times) => times.map((ms) => ({ ms }));
  const row = summarize({ figure: ({ ms }) => ms }, { ours: runsOf(2, 3, 9), peer: runsOf(1, 5, 6) });
  expect([row.ours.figure, row.peer.figure, row.ratio]).toEqual([9, 6, 1.5]);
});

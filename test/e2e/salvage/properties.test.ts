/**
 * Damages the files of a member in random ways, and compares what `salvage` makes of them with the states that the
 * member really had. ETCD_TS_DAMAGES sets the number of rounds for each member, and prints the results.
 */
import { expect, it } from "vitest";
import { SEED } from "../../seed.ts";
import { ourBin, realBin, temporaryFolder } from "../harness/processes.ts";
import { Random } from "../harness/traffic.ts";
import { ageMember, type State } from "./aged-member.ts";
import { DAMAGES, type Damage, ERASES_END } from "./damages.ts";
import { differing, salvageDamaged, valuesOf } from "./salvage-damaged.ts";

const ROUNDS = Number(process.env["ETCD_TS_DAMAGES"] || 30);
const KINDS = Object.keys(DAMAGES) as Damage[];
const OF_LOG: readonly Damage[] = [...ERASES_END, "a garbled record"];

it.for([
  ["etcd", "was restored", realBin],
  ["etcd", "has its whole log", realBin],
  ["etcd-ts", "was restored", ourBin],
] as const)(
  "a complete result has no wrong key, for a member of %s that %s",
  { timeout: 300_000 + ROUNDS * 5_000 },
  async ([, past, bin], { skip }) => {
    if (bin === undefined) return skip();
    using folder = temporaryFolder("aged");
    const isRestored = past === "was restored";
    const aged = await ageMember({ bin, folder: folder.path, seed: SEED, isRestored, steps: 400 });
    const truth = aged.states.get(aged.revision) as State;
    const intact = await salvageDamaged(aged, [], new Random(SEED));
    expect([intact?.found.doubts, intact?.found.damage, intact?.state]).toEqual([[], [], truth]);
    const lines: string[] = [];
    let complete = 0;
    for (let round = 0; round < ROUNDS; round++) {
      const random = new Random(SEED * 1_000_003 + round);
      const damages = Array.from({ length: random.pick([1, 1, 2, 3]) }, () => random.pick(KINDS));
      const about = `seed ${SEED}, round ${round}: ${damages.join(", ")}`;
      const result = await salvageDamaged(
        aged,
        damages.map((name) => DAMAGES[name]),
        random,
      );
      const isLogIntact = !damages.some((damage) => OF_LOG.includes(damage));
      if (isLogIntact && !isRestored) expect(result?.found.doubts, about).toEqual([]);
      if (isLogIntact) expect(result, about).toBeDefined();
      if (!result) continue;
      const { found, state, leases } = result;
      const wrong = differing(valuesOf(state), valuesOf(truth));
      lines.push(
        `${about}: ${wrong.length} of ${truth.size} values wrong, ${found.doubtfulKeys.length} named; ${found.doubts.join("; ")}`,
      );
      if (!found.isComplete) continue;
      complete++;
      const mayBeEarlier = damages.some((damage) => ERASES_END.includes(damage));
      const expected = (mayBeEarlier && aged.states.get(found.revision)) || truth;
      const bad = differing(state, expected).map((key) => `${key}: ${state.get(key)} instead of ${expected.get(key)}`);
      expect(bad, about).toEqual([]);
      if (!mayBeEarlier) expect(new Set(leases), about).toEqual(new Set(aged.leases));
    }
    if (process.env["ETCD_TS_DAMAGES"])
      console.log(`${lines.join("\n")}\n${complete} of ${ROUNDS} results are complete`);
    expect(complete).toBeGreaterThan(ROUNDS / 10);
  },
);

/**
 * Damages the files of a member in random ways, and compares what `salvage` makes of them with the states that the
 * member really had. ETCD_TS_DAMAGES sets the number of rounds for each member, and prints the results.
 */
import fs from "node:fs";
import path from "node:path";
import { type Salvaged, salvage } from "@etcd-ts/server/salvage";
import { expect, it } from "vitest";
import { SEED } from "../../seed.ts";
import { ourBin, realBin, temporaryFolder } from "../harness/processes.ts";
import { Random } from "../harness/traffic.ts";
import { type AgedMember, ageMember, describePair, type State } from "./aged-member.ts";
import { DAMAGES, type Damage, ERASES_END } from "./damages.ts";
import { readSnapshot } from "./snapshot-state.ts";

const ROUNDS = Number(process.env["ETCD_TS_DAMAGES"] || 30);
const KINDS = Object.keys(DAMAGES) as Damage[];
const OF_LOG: readonly Damage[] = [...ERASES_END, "a garbled record"];

const differing = (a: State, b: State): string[] =>
  [...new Set([...a.keys(), ...b.keys()])].filter((key) => a.get(key) !== b.get(key));

const valuesOf = (state: State): State => new Map([...state].map(([key, text]) => [key, text.slice(0, 40)]));

/** Returns undefined if nothing could be read. */
async function salvageDamaged(aged: AgedMember, damages: readonly Damage[], random: Random) {
  using folder = temporaryFolder("damaged");
  const [dataDir, output] = [path.join(folder.path, "data"), path.join(folder.path, "out.db")];
  fs.cpSync(aged.dataDir, dataDir, {
    recursive: true,
    verbatimSymlinks: true,
    filter: (file) => !fs.lstatSync(file).isSocket(),
  });
  for (const damage of damages) DAMAGES[damage]({ aged, dataDir, random });
  let found: Salvaged;
  try {
    found = await salvage({ source: dataDir, output });
  } catch (error) {
    expect(String(error)).toMatch(/no key of .* can be read|neither a database nor a log/);
    expect(fs.readdirSync(folder.path)).toEqual(["data"]);
    return undefined;
  }
  const { pairs, leases } = readSnapshot(output);
  expect(pairs.size).toBe(found.keys);
  expect([...pairs.values()].filter(({ lease }) => lease !== 0n && !leases.includes(lease))).toEqual([]);
  return { found, leases, state: new Map([...pairs].map(([key, pair]) => [key, describePair(pair)])) };
}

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
      const result = await salvageDamaged(aged, damages, random);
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

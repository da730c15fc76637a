/** Salvages a damaged copy of a member, and compares states. */
import assert from "node:assert/strict";
import fs from "node:fs";
import path from "node:path";
import { type Salvaged, salvage } from "@etcd-ts/server/salvage";
import { temporaryFolder } from "../harness/processes.ts";
import type { Random } from "../harness/traffic.ts";
import { type AgedMember, describePair, type State } from "./aged-member.ts";
import type { Target } from "./damages.ts";
import { readSnapshot } from "./snapshot-state.ts";

export const differing = (a: State, b: State): string[] =>
  [...new Set([...a.keys(), ...b.keys()])].filter((key) => a.get(key) !== b.get(key));

export const valuesOf = (state: State): State => new Map([...state].map(([key, text]) => [key, text.slice(0, 40)]));

/** Returns undefined if nothing could be read. */
export async function salvageDamaged(aged: AgedMember, damages: readonly ((target: Target) => void)[], random: Random) {
  using folder = temporaryFolder("damaged");
  const [dataDir, output] = [path.join(folder.path, "data"), path.join(folder.path, "out.db")];
  fs.cpSync(aged.dataDir, dataDir, {
    recursive: true,
    verbatimSymlinks: true,
    filter: (file) => !fs.lstatSync(file).isSocket(),
  });
  for (const damage of damages) damage({ aged, dataDir, random });
  let found: Salvaged;
  try {
    found = await salvage({ source: dataDir, output });
  } catch (error) {
    assert.match(String(error), /no key of .* can be read|neither a database nor a WAL/);
    assert.deepEqual(fs.readdirSync(folder.path), ["data"]);
    return undefined;
  }
  const { pairs, leases } = readSnapshot(output);
  assert.equal(pairs.size, found.keys);
  assert.deepEqual(
    [...pairs.values()].filter(({ lease }) => lease !== 0n && !leases.includes(lease)),
    [],
  );
  return { found, leases, state: new Map([...pairs].map(([key, pair]) => [key, describePair(pair)])) };
}

/** A restore of a cluster that takes writes is interrupted at each of its steps, and then finished or called off. */
import fs from "node:fs";
import { expect, test } from "vitest";
import { SeededRandom } from "../../../packages/server/src/lib/testing/seeded-random.ts";
import { SEED } from "../../seed.ts";
import { World } from "./world.ts";

const BACKUP = `${import.meta.dirname}/testdata/backup.txt`;
const RESTORE = `etcdctl cluster restore ${BACKUP} a b c`;
const CHANGING = /__receive|"build"|"exchange"|\.new|etcd-ts-blocked|^systemctl st|^rm /;
const OLD_CLUSTER = 1n;

function stage(seed: number): World {
  const world = new World([..."abc"], new SeededRandom(seed));
  world.settle();
  world.write(2);
  world.snapshots.set(fs.readFileSync(BACKUP, "utf8"), world.server("a").disk!.db);
  world.write(3);
  return world;
}

/** Interrupts the restore at b's step with this number. Returns false if it has fewer steps. */
async function interrupt(world: World, step: number, kind: string): Promise<boolean> {
  let steps = 0;
  let isHit = false;
  for (const host of world.hosts.values()) {
    const test = (line: string): boolean => {
      if (host.address === "b" && CHANGING.test(line) && steps++ === step) {
        isHit = true;
        if (kind === "Ctrl-C") world.interrupt();
      }
      return isHit && (kind === "a kill" || (kind === "a lost host" && host.address === "b"));
    };
    host.lost = { test };
  }
  await world.paste(RESTORE);
  for (const host of world.hosts.values()) host.lost = undefined;
  return isHit;
}

const clustersOf = (members: readonly { disk: { clusterId: bigint } }[]) =>
  new Set(members.map(({ disk }) => disk.clusterId));

test.each(["a kill", "a lost host", "Ctrl-C"])(
  "after %s at any step of a restore, doctor's steps lead to one cluster that has all of its writes",
  async (kind) => {
    const ends = new Set<string>();
    for (let step = 0; ; step++) {
      for (const callsOff of [false, true]) {
        const world = stage(SEED * 1000 + step);
        const { random } = world;
        const saved = world.snapshots
          .values()
          .next()
          .value!.rows.map(({ write }) => write);
        if (!(await interrupt(world, step, kind))) {
          expect([step > 8, [...ends].sort()]).toEqual([true, ["called off", "restored"]]);
          return;
        }

        for (const name of "abc") if (random.below(2) === 0) world.reboot(name);
        world.work();
        const story = `step ${step}, ${world.events.join(", ")}`;
        const isExchanged = world.events.some((event) => event.startsWith("write"));
        if (isExchanged) expect(clustersOf(world.live).has(OLD_CLUSTER), story).toBe(false);
        const before = new Set(world.acknowledged);
        world.write(2);
        const later = [...world.acknowledged.difference(before)];

        for (let round = 0; ; round++) {
          const { next } = JSON.parse((await world.paste("etcdctl cluster doctor -w=json a b c")).out);
          if (next.kind === "none") break;
          const canCallOff = next.commands.some((line: string) => line.includes("unblock"));
          if (next.kind === "restore") expect(canCallOff, story).toBe(!isExchanged);
          const { exit, out, err } = await world.paste(next.commands.at(callsOff ? -1 : 0));
          expect([exit, round < 2], `${story}\n${next.text}\n${out}${err}`).toEqual([0, true]);
        }

        const isRestored = !clustersOf(world.live).has(OLD_CLUSTER);
        const expected = isRestored ? [...saved, ...(isExchanged ? later : [])] : [...world.acknowledged];
        const served = world.live.map(({ disk }) => disk.db.rows.map(({ write }) => write));
        expect([clustersOf(world.live).size, served], story).toEqual([1, [expected, expected, expected]]);
        ends.add(isRestored ? "restored" : "called off");
      }
    }
  },
);

import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import fc from "fast-check";
import { expect, it } from "vitest";
import { systemClock } from "../../lib/clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { openBackend } from "./backend.ts";
import { countedInUse, countedRowBytes } from "./counted-size.ts";
import { Environment } from "./environment.ts";
import { withSum } from "./sums.ts";

const write = fc.record({
  table: fc.constantFrom("key", "lease", "live"),
  key: fc.nat(20),
  size: fc.option(fc.oneof(fc.nat(100), fc.nat(100_000)), { nil: undefined }),
});
const step = fc.record({ writes: fc.array(write), after: fc.constantFrom("nothing", "reopen", "defragment", "older") });

it("the counted size is that of etcd's rows, and keeps its peak until a defragmentation", () =>
  fc.assert(
    fc.asyncProperty(fc.array(step, { minLength: 1, maxLength: 6 }), async (steps) => {
      const folder = fs.mkdtempSync(path.join(os.tmpdir(), "counted-size-"));
      const file = { path: path.join(folder, "db.lmdb"), mapSizeBytes: 2 ** 30 };
      const options = { ...file, clock: systemClock, logger: silentLogger, onFatal() {}, unsafeNoFsync: true };
      const open = () => openBackend({ ...options, commits: "inline" });
      let backend = await open();
      const rows = new Map<string, number>();
      let peak = countedInUse(0);
      try {
        for (const { writes, after } of steps) {
          backend.write((tx) => {
            for (const { table, key, size } of writes) {
              if (size === undefined) tx.delete(table, Uint8Array.of(key));
              else tx.put(table, Uint8Array.of(key), new Uint8Array(size));
              if (table !== "live") rows.set(`${table} ${key}`, size === undefined ? 0 : countedRowBytes(1, size));
            }
          });
          await backend.flush();
          const used = countedInUse([...rows.values()].reduce((sum, bytes) => sum + bytes, 0));
          peak = after === "defragment" ? used : Math.max(peak, used);
          if (after === "defragment") await backend.defragment();
          else if (after !== "nothing") {
            await backend.close();
            if (after === "older") await writeAsEarlierRelease(file);
            backend = await open();
          }
          const extra = after === "older" ? countedRowBytes(1, 0) : 0;
          expect([backend.sizeInUseBytes(), backend.sizeBytes()]).toEqual([used + extra, Math.max(peak, used + extra)]);
          if (extra === 0) continue;
          peak = Math.max(peak, used + extra);
          backend.write((tx) => tx.delete("alarm", Uint8Array.of(1)));
        }
      } finally {
        await backend.close();
        fs.rmSync(folder, { recursive: true });
      }
    }),
    { numRuns: 40 },
  ));

/** Adds a row with an empty value, and leaves the counts as they are. */
async function writeAsEarlierRelease(file: { path: string; mapSizeBytes: number }) {
  const environment = new Environment({ ...file, noSync: true });
  environment.stores[0]?.putSync(Uint8Array.of(1), withSum(Uint8Array.of(1), new Uint8Array(0)));
  await environment.close();
}

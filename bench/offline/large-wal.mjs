// Measures the memory and the time of each offline command on a stopped etcd member with a small database and a large WAL,
// all of it written since the last raft snapshot.
//
//   node bench/offline/large-wal.mjs --real DIR [--megabytes 100,1000] [--value-bytes 10000] [--ours DIR]
//
// --real is the folder of the original programs. Uses the bundles in dist/, so build first; --ours names another build.
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { exitWithUsageError, importSource, parseCommandLine } from "../../scripts/command-line.mjs";
import { root } from "../../scripts/ensure.mjs";
import { measureIn } from "./measure.mjs";

const { values: options } = parseCommandLine(import.meta.url, {
  options: {
    real: { type: "string" },
    megabytes: { type: "string", default: "100,1000" },
    "value-bytes": { type: "integer", default: 10_000 },
    ours: { type: "string", default: path.join(root, "bin") },
  },
});
if (!options.real) exitWithUsageError("--real DIR is required: the folder of the original programs");

const { Member } = await importSource("test/e2e/harness/processes.ts");
const { connect } = await importSource("packages/client/src/index.ts");
const folder = fs.mkdtempSync(path.join(os.tmpdir(), "bench-wal-"));
process.on("exit", () => fs.rmSync(folder, { recursive: true, force: true }));

const KEYS = 500;
/** Each command line, and whether etcd's own tool has it. `out` is removed after each. */
const COMMANDS = [
  ["snapshot save saved.db --data-dir data"],
  ["snapshot status data/member/snap/db", true],
  ["snapshot restore data/member/snap/db --skip-hash-check --data-dir out", true],
  ["get data key/1"],
  ["export data --output out"],
  ["hashkv data"],
  ["space data"],
  ["inspect data"],
  ["verify data"],
  ["backup --data-dir data --backup-dir out", true],
  ["salvage data --output out"],
  ["defrag --data-dir data", true],
  ["migrate --data-dir data --to lmdb"],
  ["migrate --data-dir data --to bbolt"],
  ["migrate --data-dir data --target-version 3.6"],
  ["snapshot restore saved.db --data-dir data --replace"],
];

/** @param {number} bytes */
async function writeMember(bytes) {
  const flags = ["--snapshot-count=100000000", "--unsafe-no-fsync"];
  const member = await Member.start({ bin: options.real, dataDir: path.join(folder, "data"), flags });
  const client = await connect({ endpoints: member.endpoint });
  const value = randomBytes(options["value-bytes"]);
  for (let written = 0; written < bytes; written += KEYS * value.length) {
    const puts = Array.from({ length: KEYS }, (_, i) => client.kv.put(`key/${i}`, value, { timeoutMs: 60_000 }));
    const [{ header }] = await Promise.all(puts);
    await client.kv.compact(header.revision, { physical: true });
  }
  client.close();
  await member.stop();
}

/** @type {(bin: string, line: string) => Promise<{ seconds: number, peakBytes: number }>} */
async function measure(bin, line) {
  const result = await measureIn(folder, path.resolve(bin, "etcdutl"), line.split(" "));
  fs.rmSync(path.join(folder, "out"), { recursive: true, force: true });
  return result;
}

console.log("| MB of WAL | command | MB resident ours, real | ratio | s ours, real |\n|--:|---|--:|--:|--:|");
for (const megabytes of options.megabytes.split(",")) {
  await writeMember(Number(megabytes) * 1e6);
  for (const [line, isInEtcd] of COMMANDS) {
    const runs = [await measure(options.ours, line), ...(isInEtcd ? [await measure(options.real, line)] : [])];
    const memory = runs.map(({ peakBytes }) => (peakBytes / 1e6).toFixed(0)).join(", ");
    const ratio = isInEtcd ? (runs[0].peakBytes / runs[1].peakBytes).toFixed(2) : "";
    const time = runs.map(({ seconds }) => seconds.toFixed(2)).join(", ");
    console.log(`| ${[megabytes, line, memory, ratio, time].join(" | ")} |`);
  }
  for (const name of fs.readdirSync(folder)) fs.rmSync(path.join(folder, name), { recursive: true });
}

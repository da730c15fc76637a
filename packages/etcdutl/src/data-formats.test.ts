// @module-tag slow
import { expect, it } from "vitest";
import { parse } from "yaml";
import { run, temporaryFolder, writeSnapshot } from "./testing/harness.ts";

const CLUSTER = "--initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.1:2";
const IN_ALL_FORMATS = [
  "ls FILE",
  "snapshot restore FILE --data-dir=NEW --dry-run",
  `snapshot restore FILE --data-dir=NEW --all ${CLUSTER} --dry-run`,
  `snapshot restore FILE --data-dir=NEW --all ${CLUSTER} --print-commands`,
  `snapshot restore FILE --data-dir=DIR --replace ${CLUSTER} --dry-run`,
  "snapshot restore FILE --data-dir=DIR --replace --dry-run",
  "snapshot restore FILE --data-dir=DIR --replace",
  "snapshot save NEW.db --data-dir=DIR",
  "backup --data-dir=DIR --backup-dir=NEW",
  "defrag --data-dir=DIR --dry-run",
  "migrate --data-dir=DIR --to=lmdb --dry-run",
  "migrate --data-dir=DIR --target-version=3.6 --dry-run",
];
const ONLY_IN_JSON = [
  "snapshot status FILE",
  "hashkv FILE",
  "space FILE",
  "diff FILE FILE",
  "verify FILE",
  "inspect DIR",
  "history FILE key2",
  "salvage FILE --dry-run",
];

it("a data format gets the whole result and no text, or is refused", async () => {
  const folder = temporaryFolder();
  const print = (line: string, format: string) => {
    const paths: Record<string, string> = { FILE: "s.db", DIR: "data", NEW: format };
    const words = line.split(" ").map((word) => word.replace(/FILE|DIR|NEW/, (name) => `${folder}/${paths[name]}`));
    return run([...words, "-w", format]);
  };
  writeSnapshot(`${folder}/s.db`, 30);
  await print("snapshot restore FILE --data-dir=DIR", "simple");
  // Paths, tokens and revisions differ from run to run.
  const shapeOf = (data: unknown) =>
    JSON.stringify(data, (_, value) => (typeof value === "object" ? value : typeof value));
  for (const line of [...IN_ALL_FORMATS, ...ONLY_IN_JSON]) {
    const expected = shapeOf(JSON.parse((await print(line, "json")).out));
    for (const [format, read] of [
      ["jsonl", JSON.parse],
      ["yaml", (text: string) => parse(text)],
    ] as const) {
      const { code, out } = await print(line, format);
      expect([code, out && shapeOf(read(out))], `${line} -w ${format}`).toEqual(
        ONLY_IN_JSON.includes(line) ? [4, ""] : [0, expected],
      );
    }
  }
});

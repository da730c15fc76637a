/** Writes the snapshot used by run.mjs: `node make-snapshot.mjs FILE KEYS VALUE_BYTES`; run.mjs bundles this file. */
import { createHash, randomFillSync } from "node:crypto";
import fs from "node:fs";
import { BoltWriter } from "../../packages/server/src/storage/bolt/writer.ts";
import { encodeKeyValue } from "../../packages/server/src/storage/schema/key-value.ts";
import { encodeCounter } from "../../packages/server/src/storage/schema/meta.ts";
import { revisionKey } from "../../packages/server/src/storage/schema/revision.ts";

const [file = "", keys = "1000000", valueBytes = "650"] = process.argv.slice(2);
const fd = fs.openSync(file, "w+");
const writer = new BoltWriter(
  { write: (bytes, position) => void fs.writeSync(fd, bytes, 0, bytes.length, position) },
  { fill: 0.9 },
);
const count = Number(keys);
for (const name of ["alarm", "auth", "authRoles", "authUsers", "cluster"]) writer.bucket(name).finish();
const bucket = writer.bucket("key");
const value = Buffer.alloc(Number(valueBytes));
for (let i = 0; i < count; i++) {
  // Random key order, as with many concurrent writers.
  const key = Buffer.from(`/registry/${createHash("md5").update(String(i)).digest("hex")}`);
  randomFillSync(value, 0, Math.min(64, value.length));
  const main = i + 2;
  bucket.put(
    revisionKey(main, 0),
    encodeKeyValue({ key, value, createRevision: main, modRevision: main, version: 1, lease: 0n }),
  );
}
bucket.finish();
for (const name of ["lease", "members", "members_removed"]) writer.bucket(name).finish();
const meta = writer.bucket("meta");
meta.put(Buffer.from("consistent_index"), encodeCounter(count + 5));
meta.put(Buffer.from("term"), encodeCounter(2));
meta.finish();
const size = writer.finish();
const hash = createHash("sha256");
for await (const chunk of fs.createReadStream(file)) hash.update(chunk);
fs.writeSync(fd, hash.digest(), 0, 32, size);
fs.closeSync(fd);

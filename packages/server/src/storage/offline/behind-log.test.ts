import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { silentLogger } from "../../lib/log.ts";
import { emptyLmdbFile } from "../lmdb/writer.ts";
import { refuseIfBehindLog } from "./behind-log.ts";

test("refuseIfBehindLog() refuses the empty database of a member that was installing a snapshot", async () => {
  const member = fs.mkdtempSync(path.join(os.tmpdir(), "behind-log-"));
  onTestFinished(() => fs.rmSync(member, { recursive: true }));
  const file = path.join(member, "snap", "db.lmdb");
  fs.mkdirSync(path.dirname(file));
  fs.writeFileSync(file, emptyLmdbFile());
  await refuseIfBehindLog(file, silentLogger);
  fs.writeFileSync(path.join(member, "snap", "0000000000000036.snap.db"), "");
  await expect(refuseIfBehindLog(file, silentLogger)).rejects.toThrow("is empty, as it is while a member installs");
});

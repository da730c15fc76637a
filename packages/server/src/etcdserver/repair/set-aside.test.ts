import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { DamageError, DivergenceError } from "../../lib/damage.ts";
import { type LogFields, silentLogger } from "../../lib/log.ts";
import { markersIn } from "../../storage/index.ts";
import { makeRoom, setAside } from "./set-aside.ts";

it("a repair keeps each database with keys of its own, but only the last damaged one or bad copy", async () => {
  const snapDir = fs.mkdtempSync(path.join(os.tmpdir(), "set-aside-"));
  onTestFinished(() => fs.rmSync(snapDir, { recursive: true }));
  const paths = { snapDir, backendFile: path.join(snapDir, "db.lmdb") };
  const markers = markersIn(snapDir);
  const logged: unknown[] = [];
  const logger = Object.create(silentLogger);
  logger.warn = (_message: string, fields: LogFields) => logged.push(fields["path"]);
  const replace = async (content: string, knownDamage: DamageError): Promise<void> => {
    fs.writeFileSync(paths.backendFile, content);
    const deps = { env: { logger }, paths, markers, knownDamage };
    await makeRoom(deps);
    await setAside(deps);
    expect(fs.readFileSync(logged.at(-1) as string, "utf8")).toBe(content);
  };

  const divergence = new DivergenceError("other keys", { isProven: true });
  await replace("first", divergence);
  await replace("damaged", new DamageError("a checksum"));
  await replace("second", divergence);
  await markers.fromLeader.set();
  await replace("bad copy", divergence);
  await replace("another bad copy", divergence);
  await markers.fromLeader.clear();

  const files = fs.readdirSync(snapDir).map((name) => [name, fs.readFileSync(path.join(snapDir, name), "utf8")]);
  expect(Object.fromEntries(files)).toEqual({
    "db.lmdb.damaged": "another bad copy",
    "db.lmdb.diverged.1": "first",
    "db.lmdb.diverged.2": "second",
  });
});

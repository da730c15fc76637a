/**
 * Keeps the database that a repair replaces.
 *
 *   db.lmdb.diverged.N   an intact one with other keys than the majority's. The majority may be the wrong side, so the
 *                        file may be the last copy of some keys, and only the operator deletes it.
 *   db.lmdb.damaged      a damaged one, or a bad copy of the leader's. The next such file replaces it, so a fault that
 *                        recurs does not fill the disk.
 */
import fs from "node:fs";
import path from "node:path";
import { publish } from "@etcd-ts/formats/publish";
import { type DamageError, DivergenceError } from "../../lib/damage.ts";
import { type DataDirPaths, divergedName, type Markers, systemFiles } from "../../storage/index.ts";
import type { Environment } from "../environment.ts";

export interface SetAsideDeps {
  readonly env: Pick<Environment, "logger">;
  readonly paths: Pick<DataDirPaths, "backendFile" | "snapDir">;
  readonly markers: Pick<Markers, "fromImport" | "fromLeader">;
  readonly knownDamage: DamageError | undefined;
}

function mayBeLastCopy({ knownDamage, markers }: SetAsideDeps): boolean {
  const isCopyOfLeader = markers.fromLeader.isSet && !markers.fromImport.isSet;
  return knownDamage instanceof DivergenceError && !isCopyOfLeader;
}

const damagedFile = ({ paths }: SetAsideDeps): string => `${paths.backendFile}.damaged`;

function unusedDivergedFile({ paths }: SetAsideDeps): string {
  for (let number = 1; ; number++) {
    const file = path.join(paths.snapDir, divergedName(number));
    if (!fs.existsSync(file)) return file;
  }
}

/** Deletes the file that {@link setAside} would replace, so that the repair can use its space. */
export async function makeRoom(deps: SetAsideDeps): Promise<void> {
  if (!mayBeLastCopy(deps)) await systemFiles.removeTree(damagedFile(deps));
}

export async function setAside(deps: SetAsideDeps): Promise<void> {
  const isKept = mayBeLastCopy(deps);
  const file = isKept ? unusedDivergedFile(deps) : damagedFile(deps);
  await publish(deps.paths.backendFile, file, { files: systemFiles });

  const message = isKept
    ? "kept the replaced database; it may have keys that the cluster lacks, so check it before you delete it"
    : "renamed the damaged database; it is not used any more and can be deleted";
  deps.env.logger.warn(message, { path: file });
}

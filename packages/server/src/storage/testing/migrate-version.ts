import { OfflineError } from "../convert/errors.ts";
import { type MigrateVersionOptions, prepareForVersion } from "../offline/version/migrate.ts";

/** Throws if an obstacle remains. */
export async function migrateVersion(options: MigrateVersionOptions) {
  const { path, from, to, isChanged, refusal } = await prepareForVersion(options);
  if (refusal !== undefined) throw new OfflineError(refusal);
  return { path, from, to, isChanged };
}

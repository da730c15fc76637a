// The refusal of a damaged source, which is the same for every kind of damage and for every command.
import { ERROR, ExitError, usesOwnWords } from "@etcd-ts/cli";
import {
  FatalRowError,
  isAboutDamage,
  offlineErrorText,
  SalvageableError,
  UnknownFormatError,
  WrongHashError,
} from "@etcd-ts/server/storage";
import type { Tool } from "../context.ts";
import { SALVAGED_FILE, type SalvagePaths, salvageCommand } from "../salvage-command.ts";

export class DamagedSourceError extends ExitError {}

/** Adds the command that goes on to an error about damage. Returns other errors unchanged. */
export function withSalvageAdvice({ io }: Tool, error: unknown, { source, walDir, s3Endpoint }: SalvagePaths): unknown {
  const isDatabase = !(error instanceof UnknownFormatError);
  if (!(error instanceof SalvageableError || (isDatabase && isAboutDamage(error)))) return error;

  // etcd's tool also refuses a wrong hash and unreadable pages, and its scripts get the text alone.
  const isKnownToEtcd = error instanceof WrongHashError || !(error instanceof SalvageableError);
  if (isKnownToEtcd && !usesOwnWords(io))
    return new DamagedSourceError(ERROR, offlineErrorText(error), { cause: error });

  const command = salvageCommand({ source, walDir, s3Endpoint, output: SALVAGED_FILE });
  const text = `${offlineErrorText(error)}. To write a snapshot of what can be read, run \`${command}\``;
  return new DamagedSourceError(ERROR, text, { cause: error });
}

/** `salvage` reads no repository. Returns other errors than a fatal row unchanged. */
export function withRepositoryAdvice(error: unknown): unknown {
  if (!(error instanceof FatalRowError)) return error;
  const advice =
    "Choose an earlier restore point, or write this one to a file with `snapshot save --from`, and salvage that";
  return new ExitError(ERROR, `${error.message}. ${advice}`, { cause: error });
}

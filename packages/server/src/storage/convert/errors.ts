/** Errors of the offline tools, with the texts of Go's os package. */
import { errnoText, namedMessage, runtimeLimitText } from "../../lib/go-errors.ts";

/** Ends a command; the message is the complete explanation. */
export class OfflineError extends Error {
  override readonly name: string = "OfflineError";
}

/** A restore cannot begin, for a reason that other flags can remove. */
export class RestoreRefusal extends OfflineError {
  readonly kind: "unknownName" | "otherPeerUrls" | "notEmpty";

  constructor(kind: RestoreRefusal["kind"], message: string, options?: ErrorOptions) {
    super(message, options);
    this.kind = kind;
  }
}

/** The data directory contains no database of either format. */
export class NoDatabaseError extends OfflineError {
  override readonly name = "NoDatabaseError";
}

/** A file that was given as a snapshot is damaged, incomplete, or something else. */
export class DamagedFileError extends OfflineError {
  override readonly name: string = "DamagedFileError";
}

/** A database is damaged in a way that leaves something for `salvage` to read. */
export class SalvageableError extends DamagedFileError {}

/** The end of a database file is missing. */
export class TruncatedFileError extends SalvageableError {}

/** The content of a file is nothing that can be named. */
export class UnknownFormatError extends DamagedFileError {
  override readonly name = "UnknownFormatError";
}

/** Ends a command with a log line at level fatal. */
export class OfflineFatal extends Error {
  override readonly name = "OfflineFatal";

  constructor(message: string, cause: unknown) {
    super(message, { cause });
  }
}

export function isSystemError(error: unknown): error is NodeJS.ErrnoException {
  return error instanceof Error && typeof (error as NodeJS.ErrnoException).code === "string" && "syscall" in error;
}

/** Overrides for the system call and the path in an error's text. */
interface Operation {
  readonly call?: string;
  readonly path?: string;
}

/** Returns `open /x/y: no such file or directory`, or names a limit of the runtime. Other messages stay. */
export function offlineErrorText(error: unknown, operation: Operation = {}): string {
  if (!isSystemError(error))
    return runtimeLimitText(error) ?? (error instanceof Error ? namedMessage(error) : String(error));
  const text = errnoText(error);
  const call = operation.call ?? error.syscall ?? "";
  const path = operation.path ?? error.path;
  return path === undefined ? `${call}: ${text}` : `${call} ${path}: ${text}`;
}

/** Returns the result of `run`; converts its errors to {@link OfflineError} with the text of {@link offlineErrorText}. */
export function withPathInError<T>(operation: Operation, run: () => T): T {
  try {
    return run();
  } catch (error) {
    throw new OfflineError(offlineErrorText(error, operation), { cause: error });
  }
}

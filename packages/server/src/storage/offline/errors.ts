/** Errors of the offline tools, with the texts of Go's os package. */

/** Ends a command; the message is the complete explanation. */
export class OfflineError extends Error {
  override readonly name: string = "OfflineError";
}

/** The data directory contains no database of either format. */
export class NoDatabaseError extends OfflineError {
  override readonly name = "NoDatabaseError";
}

/** Ends a command with a log line at level fatal. */
export class OfflineFatal extends Error {
  override readonly name = "OfflineFatal";

  constructor(message: string, cause: unknown) {
    super(message, { cause });
  }
}

const TEXTS: Readonly<Record<string, string>> = {
  EACCES: "permission denied",
  EBUSY: "device or resource busy",
  EDQUOT: "disk quota exceeded",
  EEXIST: "file exists",
  EFBIG: "file too large",
  EINVAL: "invalid argument",
  EIO: "input/output error",
  EISDIR: "is a directory",
  EMFILE: "too many open files",
  ENAMETOOLONG: "file name too long",
  ENOENT: "no such file or directory",
  ENOSPC: "no space left on device",
  ENOTDIR: "not a directory",
  ENOTEMPTY: "directory not empty",
  EPERM: "operation not permitted",
  EROFS: "read-only file system",
};

function isSystemError(error: unknown): error is NodeJS.ErrnoException {
  return error instanceof Error && typeof (error as NodeJS.ErrnoException).code === "string" && "syscall" in error;
}

/** Replaces the system call and the path that an error names. */
interface Operation {
  readonly call?: string;
  readonly path?: string;
}

/** Returns `open /x/y: no such file or directory`, or the unchanged message if it is not a system error. */
export function offlineErrorText(error: unknown, operation: Operation = {}): string {
  if (!isSystemError(error)) return error instanceof Error ? error.message : String(error);
  const text = TEXTS[error.code ?? ""] ?? error.message;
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

// The texts that Go prints for errors of system calls and for TLS alerts.

const TEXTS: Readonly<Record<string, string>> = {
  EACCES: "permission denied",
  EADDRINUSE: "address already in use",
  EADDRNOTAVAIL: "cannot assign requested address",
  EBUSY: "device or resource busy",
  ECONNREFUSED: "connection refused",
  ECONNRESET: "connection reset by peer",
  EDQUOT: "disk quota exceeded",
  EEXIST: "file exists",
  EFBIG: "file too large",
  EHOSTUNREACH: "no route to host",
  EINVAL: "invalid argument",
  EIO: "input/output error",
  EISDIR: "is a directory",
  EMFILE: "too many open files",
  ENAMETOOLONG: "file name too long",
  ENETUNREACH: "network is unreachable",
  ENOENT: "no such file or directory",
  ENOLCK: "no locks available",
  ENOSPC: "no space left on device",
  ENOTDIR: "not a directory",
  ENOTEMPTY: "directory not empty",
  EPERM: "operation not permitted",
  EROFS: "read-only file system",
  ESTALE: "stale file handle",
  ETIMEDOUT: "connection timed out",
  EUCLEAN: "structure needs cleaning",
  EXDEV: "invalid cross-device link",
};

/** How XFS and ext4 report their own damage. Node does not list it. */
const EUCLEAN_ON_LINUX = 117;
const UNKNOWN_TEXT = /UNKNOWN: unknown error|Unknown system error -\d+(?:: Unknown system error -\d+)?/;

/** Returns the name of a system error, also of those that Node calls unknown, such as EDQUOT and ESTALE. */
export function errnoCode(error: unknown): string | undefined {
  const { code, errno } = (error ?? {}) as NodeJS.ErrnoException;
  // On Windows, the number is libuv's own.
  if (errno === undefined || !/^unknown/i.test(code ?? "") || process.platform === "win32") return code;
  if (process.platform === "linux" && -errno === EUCLEAN_ON_LINUX) return "EUCLEAN";

  // An import would load the module for every command.
  const numbers = process.getBuiltinModule("node:os").constants.errno;
  return Object.entries(numbers).find(([, number]) => number === -errno)?.[0] ?? code;
}

/** Returns whether blocks, inodes or a quota have run out. */
export const isOutOfSpace = (error: unknown): boolean => ["ENOSPC", "EDQUOT"].includes(errnoCode(error) ?? "");

/** Returns the message of an error, with the name of each system error among its causes that Node calls unknown. */
export function namedMessage(error: Error): string {
  let { message } = error;
  for (let cause: unknown = error; cause instanceof Error && UNKNOWN_TEXT.test(message); cause = cause.cause) {
    const code = errnoCode(cause) ?? "";
    if (code === ((cause as NodeJS.ErrnoException).code ?? "")) continue;
    message = message.replace(UNKNOWN_TEXT, `${code}: ${TEXTS[code] ?? "system error"}`);
  }
  return message;
}

/** Returns Go's text for the code of a system error, or the error's message if the code has none. */
export const errnoText = (error: unknown): string => TEXTS[errnoCode(error) ?? ""] ?? namedMessage(error as Error);

const alertNames: Readonly<Record<string, string>> = {
  "certificate expired": "expired certificate",
  "certificate revoked": "revoked certificate",
  "unknown ca": "unknown certificate authority",
};

/** Translates OpenSSL's name of a TLS alert to Go's. */
export const alertName = (name: string): string => alertNames[name] ?? name;

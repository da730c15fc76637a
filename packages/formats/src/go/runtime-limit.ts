/** Recognizes the errors with which the runtime reports its own limits. Most have only their text to go by. */

const NO_MEMORY = /allocation failed|(?:could not|failed to) allocate|out of memory/i;
const TOO_LARGE = /maximum size exceeded|invalid (?:typed array|array buffer|array|string) length|["']size["']/i;
const NO_MEMORY_CODES = ["ERR_MEMORY_ALLOCATION_FAILED", "ERR_WORKER_OUT_OF_MEMORY", "Z_MEM_ERROR"];

/** Returns the message for a failed allocation or a limit of the runtime; undefined for any other error. */
export function runtimeLimitText(error: unknown): string | undefined {
  if (!(error instanceof Error)) return undefined;
  const { code = "", message } = error as NodeJS.ErrnoException;
  const isRange = error instanceof RangeError;
  if (NO_MEMORY_CODES.includes(code) || (isRange && NO_MEMORY.test(message))) return `not enough memory: ${message}`;
  const isTooLarge = code === "ERR_STRING_TOO_LONG" || (isRange && TOO_LARGE.test(message));
  return isTooLarge ? `the data exceeds a limit of the JavaScript runtime: ${message}` : undefined;
}

export const isRuntimeLimit = (error: unknown): boolean => runtimeLimitText(error) !== undefined;

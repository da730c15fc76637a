/** Stored or received bytes cannot be decoded. A plain RangeError can also be a limit of V8, or a failed allocation. */
export class MalformedError extends RangeError {}

const OUTSIDE_BUFFER = /"offset" is out of range|outside (?:the |of )?(?:buffer )?bounds|out of bounds/i;

/** Also accepts a read beyond the end of a Buffer or a DataView, where a damaged offset leads. */
export const isMalformed = (error: unknown): error is RangeError =>
  error instanceof MalformedError || (error instanceof RangeError && OUTSIDE_BUFFER.test(error.message));

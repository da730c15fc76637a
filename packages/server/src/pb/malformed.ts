/** Stored or received bytes cannot be decoded. A plain RangeError can also be a limit of V8, or a failed allocation. */
export class MalformedError extends RangeError {}

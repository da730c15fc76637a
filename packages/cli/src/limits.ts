// Limits on standard input and on compared values; docs/reference/limits.md lists them.

/** A line of `txn` or `watch -i`. */
export const INPUT_LINE_BYTES_MAX = 16 * 2 ** 20;
/** A password or an answer, which is read byte by byte. */
export const ANSWER_BYTES_MAX = 64 * 2 ** 10;
/** Input that is read as a whole, such as the value of `put`. */
export const INPUT_BYTES_MAX = 256 * 2 ** 20;
/** Nesting of a value that is compared field by field. */
export const DIFF_DEPTH_MAX = 500;
/** Total length of the paths of its fields, which repeat the names of their parents. */
export const DIFF_PATH_CHARS_MAX = 16_000_000;

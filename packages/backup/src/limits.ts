// Sizes up to which objects are read. docs/reference/backup-format.md states them.

/** A JSON object, or the header of a frame. */
export const JSON_BYTES_MAX = 2 ** 20;
/** One key with its value, or one list of leases. etcd's default limit for a request is 1.5 MiB. */
export const RECORD_BYTES_MAX = 128 * 2 ** 20;
/** Larger segments are streamed, and larger frames wait in a temporary file until their checksum is known. */
export const BUFFERED_BYTES_MAX = 16 * 2 ** 20;

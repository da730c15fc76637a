// Sizes up to which objects are read, which docs/reference/formats.md states, and the waits for a bucket.

/** A JSON object, or the header of a frame. */
export const JSON_BYTES_MAX = 2 ** 20;
/** One key with its value, or one list of leases. etcd's default limit for a request is 1.5 MiB. */
export const RECORD_BYTES_MAX = 128 * 2 ** 20;
/** Larger segments are streamed, and larger frames wait in a temporary file until their checksum is known. */
export const BUFFERED_BYTES_MAX = 16 * 2 ** 20;

/** How long a save repeats a request while the service is unavailable. */
export const OUTAGE_MS_MAX = 2 * 60_000;
/** After a signal, the time for a request that cleans up. `docker stop` kills the process after 10 s. */
export const CLEAN_UP_MS = 5_000;

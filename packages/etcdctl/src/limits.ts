// Limits on what etcdctl reads and sends; docs/reference/limits.md lists them.

/** One object of a JSON file. A value of 10 MiB, the largest that etcd recommends, fits even if every byte is escaped. */
export const JSON_OBJECT_BYTES_MAX = 64 * 2 ** 20;
/** Objects and arrays inside each other in one such object. */
export const JSON_DEPTH_MAX = 32;
/** Fields and array items in one such object. */
export const JSON_FIELDS_MAX = 1_000;
/** Lines in one of the three parts of `txn`. A server takes 128, unless --max-txn-ops is raised. */
export const TXN_LINES_MAX = 200_000;
/** Total length of the lines of all parts. */
export const TXN_BYTES_MAX = 32 * 2 ** 20;
export const PASSWORD_FILE_BYTES_MAX = 2 ** 20;
export const CONTEXTS_FILE_BYTES_MAX = 2 ** 20;
/** A manifest, configuration file or environment file that a `cluster` command reads on a host. */
export const SETTINGS_FILE_BYTES_MAX = 2 ** 20;

/**
 * Small calls that a command may have under way, such as one for each lease. A follower of etcd opens a connection to
 * the leader for each call about a lease.
 */
export const CALLS_AT_ONCE_MAX = 64;

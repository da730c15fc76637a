/** The revision of a cluster that has never had a key. */
export const EMPTY_REVISION = 1;

/** etcd's quota without `--quota-backend-bytes`. */
export const DEFAULT_QUOTA_BYTES = 2 * 2 ** 30;

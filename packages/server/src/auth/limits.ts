/** Limits and defaults for users, passwords and tokens. */

/** Random letters before the dot of a simple token. */
export const TOKEN_PREFIX_LETTERS = 16;
/** Used when `--auth-token-ttl` is not positive. */
export const TOKEN_TTL_DEFAULT_SECONDS = 300;
/** Interval between sweeps for expired simple tokens. */
export const TOKEN_SWEEP_MS = 1000;
/** Maximum simple tokens per user; issuing another invalidates the oldest. Each takes about 200 bytes. */
export const TOKENS_PER_USER_MAX = 10_000;
/** Cached verified JWTs, so that their signatures need not be checked again. */
export const VERIFIED_TOKENS_MAX = 1024;
export const JWT_TTL_DEFAULT_MS = 300_000;

export const BCRYPT_COST_MIN = 4;
export const BCRYPT_COST_MAX = 31;
export const BCRYPT_COST_DEFAULT = 10;
/** Longest password that bcrypt takes into account. */
export const PASSWORD_BYTES_MAX = 72;
/**
 * Longest password checked at login. The limit is higher than that for new passwords, because older servers accepted
 * longer ones and ignored all bytes after the 72nd.
 */
export const LOGIN_PASSWORD_CHARS_MAX = 4096;
/** Maximum queued password jobs. Beyond that, the newest job of the caller with the most jobs is refused. */
export const PASSWORD_JOBS_MAX = 1000;
/** Time for which a correct password is accepted again without running bcrypt. */
export const RECENT_LOGINS_MS = 60_000;
/** Maximum number of password hashing threads; another one is started only when all are busy. */
export const PASSWORD_THREADS_MAX = 4;

/** Longest user or role name, which is used as a row key. etcd's limit is 32768 bytes; it panics above that. */
export const NAME_BYTES_MAX = 1024;

/** Longer tokens are refused without being parsed. A token with the longest user name is under 10,000 characters. */
export const JWT_CHARS_MAX = 16 * 1024;

/**
 * Time after the last change of permissions at which quiet streams are checked. A permission that is revoked and
 * granted anew, as in order to narrow it, thus ends none of them.
 */
export const PERMISSIONS_SETTLE_MS = 1000;

// Exit codes of etcdutl in addition to those shared by the tools.

/** There is no database. etcd's tool panics in this case, and a Go panic exits with 2. */
export const NO_DATABASE = 2;
/** `verify` found damage that can be repaired without data loss. */
export const REPAIRABLE = 10;
/** `verify` found that this member has lost data, `inspect` found no usable data directory, or `salvage` has doubts. */
export const LOST = 20;

// Calls that the undo may have under way at once.
import type { Source } from "@etcd-ts/sources";

/** Calls about leases. A follower of etcd opens a connection to the leader for each. */
export const LEASE_CALLS_MAX = 64;
/** Reads or writes of single keys. */
export const KEY_CALLS_MAX = 32;

/** A file or a repository has no round trips, and may have to build the state of each revision that is read. */
export const readsAtOnce = ({ about }: Pick<Source, "about">): number => (about.kind === "cluster" ? KEY_CALLS_MAX : 1);

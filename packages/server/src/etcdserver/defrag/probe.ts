/**
 * etcd does not tell its peers that it is defragmenting, but it cannot apply a deletion meanwhile. This one has an
 * empty interval, so it changes no key and no revision. A member that then answers a linearizable read has applied it.
 */
import { equalBytes, utf8Bytes } from "../../lib/bytes.ts";
import type { InternalRaftRequest } from "../../pb/etcdserverpb.ts";

const BOUND = utf8Bytes("etcd-ts: probe before a defragmentation");

export const PROBE = { key: BOUND, rangeEnd: BOUND, prevKv: false };

export const isProbe = ({ deleteRange }: InternalRaftRequest): boolean =>
  deleteRange !== undefined && equalBytes(deleteRange.key, BOUND) && equalBytes(deleteRange.rangeEnd, BOUND);

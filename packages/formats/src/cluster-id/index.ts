/** How etcd derives the ID of a cluster. */
import { createHash } from "node:crypto";

/** Computes the ID of a cluster from its initial members. Later membership changes do not affect it. */
export function computeClusterId(memberIds: Iterable<bigint>): bigint {
  const hash = createHash("sha1");
  for (const id of BigUint64Array.from(memberIds).sort()) {
    const bytes = Buffer.alloc(8);
    bytes.writeBigUInt64BE(id);
    hash.update(bytes);
  }
  return hash.digest().readBigUInt64BE(0);
}

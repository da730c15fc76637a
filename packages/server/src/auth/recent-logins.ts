/**
 * Remembers correct passwords for a short time, because a script logs in again for each call of etcdctl. Only a keyed
 * hash of each password is kept.
 *
 * This must run in the password thread, in the same queue as bcrypt. If a hit were answered before the queue, a client
 * could guess without waiting for bcrypt, by cancelling each call that is not answered at once.
 */
import { createHmac, randomBytes } from "node:crypto";
import type { Clock } from "../lib/clock.ts";
import { RECENT_LOGINS_MS } from "./limits.ts";
import type { PasswordJob, PasswordResult } from "./password-job.ts";

type RunJob = (job: PasswordJob) => PasswordResult;

export function withRecentLogins(runJob: RunJob, clock: Clock): RunJob {
  const key = randomBytes(32);
  /** Bounded by the number of bcrypt runs that fit into RECENT_LOGINS_MS. */
  const correct = new Set<string>();
  return (job) => {
    if (job.kind !== "compare") return runJob(job);
    const digest = createHmac("sha256", key)
      .update(JSON.stringify([job.hash, job.password]))
      .digest("base64");
    if (correct.has(digest)) return true;
    if (runJob(job) !== true) return false;
    correct.add(digest);
    clock.after(RECENT_LOGINS_MS, () => correct.delete(digest), { unref: true });
    return true;
  };
}

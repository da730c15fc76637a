/** Worker thread that hashes and compares passwords one at a time, as bcrypt is slow by design. See passwords.ts. */
import { parentPort } from "node:worker_threads";
import bcrypt from "bcryptjs";
import { lowerPriority } from "../lib/low-priority.ts";
import type { PasswordJob, PasswordResult } from "./passwords.ts";

// Anyone can keep this thread busy with wrong passwords.
lowerPriority();

parentPort?.on("message", (job: PasswordJob) => {
  let result: PasswordResult;
  try {
    result = job.kind === "hash" ? bcrypt.hashSync(job.password, job.salt) : bcrypt.compareSync(job.password, job.hash);
  } catch {
    // A malformed stored hash matches no password.
    result = false;
  }
  parentPort?.postMessage(result);
});

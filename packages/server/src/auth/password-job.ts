/** The bcrypt jobs that a password thread runs. */
import bcrypt from "bcryptjs";

export type PasswordJob =
  | { readonly kind: "hash"; readonly password: string; readonly salt: string }
  | { readonly kind: "compare"; readonly password: string; readonly hash: string };

/** The hash, or whether the password matches. */
export type PasswordResult = string | boolean;

export function runJob(job: PasswordJob): PasswordResult {
  try {
    return job.kind === "hash" ? bcrypt.hashSync(job.password, job.salt) : bcrypt.compareSync(job.password, job.hash);
  } catch {
    // A malformed stored hash matches no password.
    return false;
  }
}

/** Worker thread that hashes and compares passwords one at a time, as bcrypt is slow by design. See passwords.ts. */
import { parentPort } from "node:worker_threads";
import { systemClock } from "../lib/clock.ts";
import { lowerPriority } from "../lib/scheduling/low-priority.ts";
import { type PasswordJob, runJob } from "./password-job.ts";
import { withRecentLogins } from "./recent-logins.ts";

// Anyone can keep this thread busy with wrong passwords.
lowerPriority();

const run = withRecentLogins(runJob, systemClock);
parentPort?.on("message", (job: PasswordJob) => parentPort?.postMessage(run(job)));

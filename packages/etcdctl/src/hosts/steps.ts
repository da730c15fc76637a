// What the procedures for several hosts are made of: steps on all hosts at once, and failures with advice.
import { commandLine, ERROR, ExitError, type Report } from "@etcd-ts/cli";
import { linesOf, type Result } from "./execute.ts";

/** An error of one line, with the lines that follow it. */
export class HostError extends ExitError {
  readonly details: Report;

  constructor(message: string, ...details: readonly Report[]) {
    super(ERROR, message);
    this.details = details;
  }
}

/** For a step whose failure the caller can do without. Ctrl-C and programming errors still pass through. */
export const orHostError = <T>(step: Promise<T>): Promise<T | HostError> =>
  step.catch((error: unknown) => (error instanceof HostError ? error : Promise.reject(error)));

/** Returns the error output of a program as part of a report, without its log if it has said anything else. */
export function errorsOf({ stderr }: Result): Report {
  const lines = linesOf(stderr);
  const plain = lines.filter((line) => !/^\{"level":|^\d{4}-\S+\t(?:debug|info|warn)\t/.test(line));
  return (plain.length > 0 ? plain : lines).map((line) => commandLine(line.trimEnd()));
}

/** Takes a step for all at once. Fails only when all have ended, so that no step goes on unseen. */
export async function onAll<Each, T>(all: readonly Each[], step: (each: Each) => Promise<T>): Promise<T[]> {
  const results = await Promise.allSettled(all.map((each) => step(each)));
  return results.map((result) => {
    if (result.status === "rejected") throw result.reason;
    return result.value;
  });
}

/** By minor version: a patch release that is known to add a member while a minority of the voters is down. */
const TOLERANT_SINCE: Readonly<Record<number, number>> = { 5: 30, 6: 11 };

/** Returns whether this version of etcd is known to add a member while a minority of the voters is down. */
export function toleratesDownVoters(version: string): boolean {
  const [, minor = 0, patch = 0] = version.split(".").map((part) => Number.parseInt(part, 10));
  return minor > 6 || patch >= (TOLERANT_SINCE[minor] ?? Number.POSITIVE_INFINITY);
}

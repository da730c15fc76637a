import { humanBytes, sentence } from "@etcd-ts/cli";
import { linesOf } from "./execute.ts";
import { type Host, shell } from "./network.ts";
import { HostError } from "./steps.ts";

/** A running etcd on the same disk needs this for its WAL. */
export const RESERVED_BYTES = 128 * 2 ** 20;

const freeBytesIn = (df: string): number => 1024 * Number(linesOf(df).at(-1)?.split(/ +/)[3]);

/** Returns the room on the disk that has a directory, or would have it; undefined if that is unknown. */
export async function freeBytesOn(host: Host, directory: string): Promise<number | undefined> {
  const { code, stdout } = await host.run(
    shell('until [ -e "$1" ]; do set -- "$(dirname "$1")"; done; df -Pk "$1"', directory),
  );
  return code === 0 ? freeBytesIn(stdout) : undefined;
}

/** Creates a directory that only root can read. @throws HostError if a copy into it would fill the disk */
export async function requireFreeSpace(
  host: Host,
  directory: string,
  copy: { title: string; bytes: number },
  advice = "Free disk space there, or mount another disk on that directory.",
): Promise<void> {
  const words = shell('mkdir -pm 700 "$1" && df -Pk "$1"', directory);
  const { stdout } = await host.must(words, `cannot create ${directory}`);
  const freeBytes = freeBytesIn(stdout);
  if (freeBytes >= copy.bytes + RESERVED_BYTES) return;

  throw new HostError(
    `${host.address}:${directory} has ${humanBytes(freeBytes)} free, but ${copy.title} takes ${humanBytes(copy.bytes)}, ` +
      `and must leave ${humanBytes(RESERVED_BYTES)} for a running etcd`,
    sentence(advice),
  );
}

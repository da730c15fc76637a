// Copies a stopped member's data before a start that may overwrite it. `etcdutl inspect` and `salvage` read the copy.
import { humanBytes } from "@etcd-ts/cli";
import { datedName } from "@etcd-ts/formats/publish";
import { freeBytesOn, RESERVED_BYTES } from "../../../hosts/free-space.ts";
import { linesOf } from "../../../hosts/execute.ts";
import type { Machine } from "../../../hosts/machine.ts";
import { shell } from "../../../hosts/network.ts";

/** Only a whole copy gets its name. The lock waits for a copy that has outlived a lost connection. */
const COPY_MEMBER = `set -e; part=\${3%/*}/member.replaced-partial
exec 9<"\${3%/*}"; flock 9
rm -rf "$part"; trap 'rm -rf "$part"' EXIT
mkdir -m 700 "$part" "$part/wal"
cp -aL "$1" "$part/snap"; cp -aL "$2"/*.wal "$part/wal"
sync -f "$part"; mv -T "$part" "$3"; sync -f "$3"`;

const directoriesOf = ({ dataDir, walDir }: Machine): string[] => [
  `${dataDir}/member/snap`,
  walDir || `${dataDir}/member/wal`,
];

/** Returns the free space that a copy needs, including what etcd needs beside it. */
async function bytesToCopy(machine: Machine): Promise<number> {
  const words = ["du", "-skL", "--", ...directoriesOf(machine)];
  const { stdout } = await machine.host.must(words, "cannot measure the member's data");
  return linesOf(stdout).reduce((sum, line) => sum + 1024 * Number.parseInt(line, 10), RESERVED_BYTES);
}

export const RESTART_OTHERS =
  "If the other members are a quorum and have a higher revision, you can run `etcdctl cluster restart` on those first.";

/** Returns the fact that the copy does not fit; undefined if it does, or if the free space is unknown. */
export async function lackOfRoom(machine: Machine): Promise<string | undefined> {
  const { address, host, dataDir } = machine;
  const [freeBytes, bytes] = await Promise.all([freeBytesOn(host, dataDir), bytesToCopy(machine)]);
  if (freeBytes === undefined || freeBytes >= bytes) return undefined;
  return `${address}:${dataDir} has ${humanBytes(freeBytes)} free, and a copy of its member needs ${humanBytes(bytes - freeBytes)} more`;
}

/** Returns the path of the copy. */
export async function copyMember(machine: Machine): Promise<string> {
  const copy = `${machine.dataDir}/${datedName("member.replaced-", Date.now())}`;
  await machine.host.must(shell(COPY_MEMBER, ...directoriesOf(machine), copy), "cannot copy the member's data");
  return copy;
}

// Writes a snapshot from the newest data directory, and brings it to this machine, where the operator can read it.
import fs from "node:fs";
import path from "node:path";
import { PassThrough } from "node:stream";
import { type SalvageAnswer, sentence } from "@etcd-ts/cli";
import { errnoText } from "@etcd-ts/formats/go/errno";
import { askEtcdutl, directoryFlags, type Machine } from "../../../hosts/machine.ts";
import { shell } from "../../../hosts/network.ts";
import { requireFreeSpace } from "../../../hosts/free-space.ts";
import type { Session } from "../../../hosts/session.ts";
import { errorsOf, HostError } from "../../../hosts/steps.ts";
import type { FoundCluster } from "../diagnosis/examine.ts";
import { COPY, hasCopy, readSnapshot, type Snapshot, WORK } from "../common/state-files.ts";

const BASE = `${WORK}/base.db`;

/** @throws HostError before anything stops, if the snapshot could not be kept */
export function requireWritable(): void {
  try {
    fs.accessSync(".", fs.constants.W_OK);
  } catch (error) {
    throw new HostError(
      `cannot keep a snapshot in ${process.cwd()}: ${errnoText(error)}`,
      sentence("Run this command in another directory."),
    );
  }
}

/** Copies the host's copy of the snapshot to a new file in the working directory. */
export async function download(machine: Machine): Promise<Snapshot> {
  const { host } = machine;
  const stem = `recovered-${new Date().toISOString().replace(/[-:]|\.\d+/g, "")}`;
  let file = path.resolve(`${stem}.db`);
  for (let n = 2; fs.existsSync(file); n++) file = path.resolve(`${stem}-${n}.db`);

  // Only a whole snapshot gets its name.
  const partial = `${file}.part`;
  try {
    const output = fs.createWriteStream(partial, { mode: 0o600, flush: true });
    const result = await host.readFile(COPY, output);
    if (output.errored) throw new HostError(`cannot write ${partial}: ${errnoText(output.errored)}`);
    const snapshot = await readSnapshot(partial);
    if (!(await hasCopy(machine, snapshot)))
      throw new HostError(`cannot copy ${host.address}:${COPY} to this machine`, errorsOf(result));
    fs.renameSync(partial, file);
    return { ...snapshot, file };
  } finally {
    fs.rmSync(partial, { force: true });
  }
}

export async function salvageNewest(session: Session, { source, base, hosts }: FoundCluster): Promise<SalvageAnswer> {
  const { machine } = source;
  const { address, host } = machine;
  session.say(sentence(`Writing a snapshot of the newest data, on ${address}`));
  // The lock waits for a salvage that has outlived a lost connection.
  await host.must(shell('mkdir -pm 700 "$1" && flock "$1" rm -f "$2" "$3"', WORK, COPY, BASE), `cannot remove ${COPY}`);
  const bytes = Math.max(...hosts.map(({ copy }) => copy?.sizeBytes ?? 0));
  await requireFreeSpace(host, WORK, { title: "the snapshot", bytes: base ? 2 * bytes : bytes });

  try {
    if (base) {
      const pipe = new PassThrough();
      const stored = host.must(
        shell('umask 077 && cat >"$1"', BASE),
        `cannot store the database of ${base.machine.address}`,
        pipe,
      );
      await Promise.all([base.machine.host.readFile(base.database, pipe), stored.finally(() => pipe.destroy())]);
    }
    const args = ["salvage", ...directoryFlags(machine), ...(base ? [`--database=${BASE}`] : []), `--output=${COPY}`];
    return (await askEtcdutl<SalvageAnswer>(machine, args, { failure: "cannot write a snapshot", lock: WORK })).answer;
  } finally {
    if (base) await host.uninterrupted.run(["rm", "-f", BASE]);
  }
}

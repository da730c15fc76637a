// Writes a snapshot from the newest data directory. It stays on that host.
import { PassThrough } from "node:stream";
import { commandLine, type Report, sentence, shellCommand } from "@etcd-ts/cli";
import type { SalvageAnswer } from "@etcd-ts/cli/operations";
import { datedName } from "@etcd-ts/formats/publish";
import { requireFreeSpace } from "../../../hosts/free-space.ts";
import { askEtcdutl, directoryFlags, type Machine } from "../../../hosts/machine.ts";
import { shell } from "../../../hosts/network.ts";
import type { Session } from "../../../hosts/session.ts";
import type { Invocation } from "../common/invocation.ts";
import { COPY, WORK } from "../job/snapshot-copy.ts";
import { type FoundCluster, machinesOf } from "../diagnosis/facts.ts";
import type { Objection } from "./examine.ts";

const BASE = `${WORK}/base.db`;

/** `salvage` loads lmdb before it reads its flags, and npm may have left that package out. @throws HostError then */
export async function requireSalvage({ host, tools }: Machine): Promise<void> {
  const failure = `the ${tools.isUploaded ? "copy of this machine's tools" : "installed tools"} cannot write a snapshot`;
  await host.must([...tools.etcdutl, "salvage", "--help"], failure);
}

/** Writes it to the place where a restore expects its copy. */
export async function salvageNewest(session: Session, { source, base, hosts }: FoundCluster): Promise<SalvageAnswer> {
  const { machine } = source;
  const { address, host } = machine;
  session.say(sentence(`Writing a snapshot of the newest data, on ${address}`));
  // The lock waits for a salvage that has outlived a lost connection.
  await host.must(shell('mkdir -pm 700 "$1" && flock "$1" rm -f "$2" "$3"', WORK, COPY, BASE), `cannot remove ${COPY}`);
  const bytes = Math.max(...hosts.map(({ copy }) => copy?.sizeBytes ?? 0));
  await requireFreeSpace(host, WORK, { title: "the snapshot", bytes: base ? 2 * bytes : bytes });

  try {
    // No etcd runs that could send this database, so it passes through this machine.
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

/** Gives the snapshot a name under which it outlasts this run, and returns that. */
export async function keepSnapshot({ host }: Machine): Promise<string> {
  const file = `${WORK}/${datedName("recovered-", Date.now())}.db`;
  await host.must(shell('ln -f "$1" "$2" && sync "$3"', COPY, file, WORK), `cannot create ${file}`);
  return file;
}

/** Puts a snapshot that an earlier run has kept where a restore expects it. Returns false if it is gone. */
export const reuseSnapshot = ({ host }: Machine, file: string): Promise<boolean> =>
  host.succeeds(shell('[ "$1" -ef "$2" ] || ln -f "$1" "$2"', file, COPY));

/** Returns the command that copies a file which only root can read to this machine. */
export async function downloadReport({ address, host }: Machine, file: string): Promise<Report> {
  const name = file.replace(/.*\//, "");
  const user = (await host.run(["printenv", "SUDO_USER"])).stdout.trim();
  const ssh = (...words: string[]): string => shellCommand(["ssh", "--", address, ...words]);
  const download = (...words: string[]): string => `(umask 077 && ${ssh(...words)} >${name})`;
  if (user === "" || user === "root") return commandLine(download("cat", file));

  // sudo may ask for a password, and the terminal that this needs would change the bytes.
  const handOver = shellCommand([
    "ssh",
    "-t",
    "--",
    address,
    "sudo",
    "install",
    "-m",
    "600",
    "-o",
    user,
    file,
    `.${name}`,
  ]);
  return commandLine(`${handOver} && ${download(`cat .${name} && rm .${name}`)}`);
}

/** That a killed member's last entries may not have been committed loses nothing, because the snapshot keeps them. */
export const mayLackKeys = ({ verdict, isOnlyUncommitted, v2Keys }: SalvageAnswer): boolean =>
  v2Keys > 0 || (verdict !== "complete" && !isOnlyUncommitted);

export async function objectionToLoss(
  { v2Keys, loss, doubts }: SalvageAnswer,
  { source, hosts }: FoundCluster,
  file: string,
  invocation: Invocation,
): Promise<Objection> {
  const { address } = source.machine;
  const others = machinesOf(hosts.filter((each) => each !== source));
  const ofKeys = [
    sentence(
      "Compare the snapshot with your latest backup, as with `etcdutl diff`, and restore the better one with `etcdctl cluster restore`. To download it, run:",
    ),
    await downloadReport(source.machine, file),
    others.length > 0 && [
      sentence(`The other hosts may have those keys, but lack the last writes of ${address}. To use their data, run:`),
      commandLine(invocation.with({ hosts: others })),
    ],
  ];
  const ofV2 = sentence(
    "Only etcd's --force-new-cluster keeps keys of the v2 API: see docs/operating/without-ssh.md of etcd-ts.",
  );
  return {
    kind: "loss",
    fact: `the snapshot of the newest data, ${address}:${file}, may lack keys`,
    betterWay: [
      sentence(loss),
      doubts.slice(0, 5).map((doubt) => sentence(doubt, { lead: "- " })),
      v2Keys > 0 ? ofV2 : ofKeys,
    ],
    condition: "Keys may be missing or outdated afterwards.",
  };
}

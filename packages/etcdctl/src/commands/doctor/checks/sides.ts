// Reports endpoints that serve several clusters. A count of machines does not tell which one has the right data.
import { hexId, shellCommand, terminalText } from "@etcd-ts/cli";
import { DATA_DIR, type Finding } from "../finding.ts";
import type { Examination, Side } from "../measurements.ts";

/** The first write of a cluster has revision 2. */
const mayHaveData = ({ revision }: Side): boolean => revision === undefined || revision > 1;

/** Returns whether advice for the examined cluster could discard the data of another one. */
export const isContested = ({ sides = [] }: Examination): boolean => sides.slice(1).some(mayHaveData);

export const restoredSides = ({ sides = [], restored }: Examination): readonly Side[] =>
  sides.filter(({ clusterId }) => clusterId === restored?.clusterId);

/** With --restored, the user has chosen one of the clusters, unless several have that ID. */
export const isChosen = (examination: Examination): boolean => restoredSides(examination).length === 1;

export const keysText = (keys: number | undefined): string =>
  `${keys ?? "an unknown number of"} ${keys === 1 ? "key" : "keys"}`;

export const sideText = ({ clusterId, names, members, revision, keys }: Side): string =>
  terminalText(
    `${names.join(", ")}: cluster ${hexId(clusterId)}, revision ${revision ?? "unknown"}, ` +
      `${keysText(keys)}, members ${members?.join(", ") ?? "unknown"}`,
  );

/** The other clusters are empty unless {@link isContested}, and then have their findings elsewhere. */
export function checkSides(examination: Examination): readonly Finding[] {
  if (!isContested(examination)) return [];
  const { sides = [], restored } = examination;
  const others = sides.filter(({ clusterId }) => clusterId !== restored?.clusterId);
  const rivals = (isChosen(examination) ? others : sides).filter(mayHaveData);
  const choice =
    rivals.length > 1
      ? "Each may have writes that another lacks, as when old machines come back after a restore, so you must choose one. Stop the clients, and save each first"
      : "Only one has data. Save it first";
  const advice = isChosen(examination)
    ? "Clients may have written to the machines outside the restored cluster, so save their data before you restore them."
    : `${choice}. Then stop etcd on the machines that you give up, move their directory \`member\` and any separate WAL away, and run doctor on the rest.`;
  const overview = [
    "the endpoints serve different clusters. If one is there by mistake, correct --endpoints.",
    ...sides.map(sideText),
    `${advice}\n`,
  ].join("\n");
  return rivals.map(({ clusterId, names, source }, i): Finding => {
    // With the ID, a later run overwrites no file with another cluster.
    const file = `cluster-${i + 1}-${hexId(clusterId)}.db`;
    const next = source.canSave
      ? { next: shellCommand(["etcdctl", "snapshot", "save", file, "--endpoints", source.endpoint]) }
      : { next: `etcdutl salvage ${DATA_DIR} --output ${file}`, nextOn: `${source.name}, with etcd stopped` };
    const text = `${i === 0 ? overview : ""}This command saves the data of ${names.join(", ")}`;
    return {
      step: "cluster",
      severity: "problem",
      cause: "twin",
      text,
      source: "Status, member list and Range",
      ...next,
    };
  });
}

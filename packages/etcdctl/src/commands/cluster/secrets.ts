// An API server that cannot read one Secret never becomes ready.
import { commandLine, type EncryptionAnswer, type EncryptionGroup, type Report, sentence, warning } from "@etcd-ts/cli";
import { hasApiServer, withLooseApiServer } from "../../hosts/api-server.ts";
import { askEtcdutl, type Machine } from "../../hosts/machine.ts";
import { HostError, onAll } from "../../hosts/steps.ts";
import { COPY } from "./work-directory.ts";

export interface Secrets {
  readonly warnings: Report;
  /** The keys in etcd of the objects that some API server cannot read. */
  readonly unreadable: readonly string[];
}

interface Finding {
  readonly machine: Machine;
  readonly file: string;
  readonly group: EncryptionGroup;
}

async function findingsOn(machine: Machine): Promise<Finding[]> {
  const apiServer = machine.controlPlane?.apiServer ?? machine.looseApiServer;
  const file = apiServer?.file("encryption-provider-config") ?? "";
  const prefix = apiServer?.flag("etcd-prefix");
  const flags = [...(file ? [`--encryption-config=${file}`] : []), ...(prefix ? [`--etcd-prefix=${prefix}`] : [])];
  const failure = "cannot check the encryption of the snapshot's Secrets";
  const { answer } = await askEtcdutl<EncryptionAnswer>(machine, ["check", "encryption", COPY, ...flags], { failure });
  return answer.groups.filter(({ state }) => state !== "readable").map((group) => ({ machine, file, group }));
}

function countText({ secrets, otherObjects }: EncryptionGroup): string {
  const counted = (count: number, noun: string): string[] =>
    count === 0 ? [] : [`${count} ${noun}${count === 1 ? "" : "s"}`];
  return [...counted(secrets, "Secret"), ...counted(otherObjects, "other object")].join(" and ");
}

function findingText({ machine: { address }, file, group }: Finding): string {
  const { key, state } = group;
  const fact = `the snapshot has ${countText(group)} ${key === "identity" ? "without encryption" : `with the key ${key}`}`;
  if (state === "unknown")
    return `${fact}. Only the KMS can tell whether the API server on ${address} can read that, so it is unknown.`;
  if (file === "") return `${fact}, but the API server on ${address} has no --encryption-provider-config.`;
  if (state === "wrong key") return `${fact}, but the key of that name in ${address}:${file} is another one.`;
  return `${fact}, but ${address}:${file} lacks ${key === "identity" ? "the provider identity" : "that key"}.`;
}

/** @throws HostError if an API server could not read the snapshot, unless the user accepts that */
export async function checkSecrets(machines: readonly Machine[], acceptsLoss: boolean): Promise<Secrets> {
  const check = (machine: Machine): Promise<Finding[] | HostError> =>
    findingsOn(machine).catch((error: unknown) => {
      if (error instanceof HostError) return error;
      throw error;
    });
  const results = await onAll([...machines.filter(hasApiServer), ...withLooseApiServer(machines)], check);
  const failures = results.filter((each) => each instanceof HostError);
  const findings = results.flatMap((each) => (each instanceof HostError ? [] : each));
  const lost = findings.filter(({ group }) => group.state !== "unknown");

  const anyway = sentence(
    "To restore anyway, add --allow-unreadable-secrets. No API server becomes ready until those are deleted from etcd.",
  );
  if (failures[0] && !acceptsLoss)
    throw new HostError(
      failures[0].message,
      failures[0].details,
      sentence("To restore without this check, add --allow-unreadable-secrets."),
    );
  if (lost.length > 0 && !acceptsLoss) {
    throw new HostError(
      "the API server could not read the restored Secrets",
      lost.map((finding) => sentence(findingText(finding), { lead: "- " })),
      sentence(
        "Add what is missing to the encryption configuration on each node, after the current key. A backup of /etc/kubernetes may have it.",
      ),
      anyway,
    );
  }

  return {
    warnings: [
      failures.map(({ message, details }) => [warning(message), details]),
      findings.map((finding) => warning(findingText(finding))),
    ],
    unreadable: [...new Set(lost.flatMap(({ group }) => group.unreadable))],
  };
}

/** @param commandOf returns an etcdctl command that reaches the cluster */
export const deletionsOf = ({ unreadable }: Secrets, commandOf: (...args: string[]) => string): Report =>
  unreadable.map((key) => commandLine(commandOf("del", key)));

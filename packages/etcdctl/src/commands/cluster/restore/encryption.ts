// An API server that cannot read one Secret never becomes ready.
import { randomUUID } from "node:crypto";
import { commandLine, type Report, sentence, warning } from "@etcd-ts/cli";
import type { EncryptionAnswer, EncryptionGroup } from "@etcd-ts/cli/operations";
import { apiServersOn } from "../../../hosts/api-server.ts";
import type { Settings } from "../../../hosts/settings.ts";
import { askEtcdutl, type Machine } from "../../../hosts/machine.ts";
import { HostError, onAll, orHostError } from "../../../hosts/steps.ts";
import { COPY, WORK } from "../job/snapshot-copy.ts";
import { shell } from "../../../hosts/network.ts";

export interface Secrets {
  readonly warnings: Report;
  /** The keys in etcd of the objects that some API server cannot read. */
  readonly unreadable: readonly string[];
  /** Set if the snapshot has encrypted objects that nothing could check. A sentence. */
  readonly unchecked: string | undefined;
}

interface Finding {
  readonly machine: Machine;
  readonly file: string;
  readonly group: EncryptionGroup;
}

/** What an API server needs to read its objects. */
interface Configuration {
  /** The content of its encryption configuration; undefined if it has none. */
  readonly text: string | undefined;
  readonly prefix: string | undefined;
}

/** Returns the groups that it cannot read. @param holder has the snapshot */
async function unreadableGroups(holder: Machine, { text, prefix }: Configuration): Promise<EncryptionGroup[]> {
  const copy = `${WORK}/encryption-${randomUUID()}`;
  await using cleanUp = new AsyncDisposableStack();
  if (text !== undefined) {
    cleanUp.defer(async () => void (await holder.host.uninterrupted.run(["rm", "-f", copy])));
    await holder.host.must(shell('umask 077 && cat >"$1"', copy), `cannot store ${copy}`, [text]);
  }
  const flags = [
    ...(text === undefined ? [] : [`--encryption-config=${copy}`]),
    ...(prefix ? [`--etcd-prefix=${prefix}`] : []),
  ];
  const failure = "cannot check the encryption of the snapshot's Secrets";
  const { answer } = await askEtcdutl<EncryptionAnswer>(holder, ["check", "encryption", COPY, ...flags], { failure });
  return answer.groups.filter(({ state }) => state !== "readable");
}

/**
 * Returns the check for a host's API server. It reads the snapshot once for each different configuration. Without an API
 * server, all that is encrypted counts as unreadable.
 */
function checkerOn(holder: Machine): (machine: Machine, apiServer?: Settings) => Promise<Finding[]> {
  const checks = new Map<string, Promise<EncryptionGroup[]>>();
  return async (machine, apiServer) => {
    const file = apiServer?.file("encryption-provider-config") ?? "";
    const text = file ? (await machine.host.must(["cat", "--", file], `cannot read ${file}`)).stdout : undefined;
    const configuration = { text, prefix: apiServer?.flag("etcd-prefix") };
    const check = checks.getOrInsertComputed(JSON.stringify(configuration), () =>
      unreadableGroups(holder, configuration),
    );
    const groups = await check.catch((error: unknown) => {
      if (!file || !(error instanceof HostError)) throw error;
      throw new HostError(`${error.message}, with a copy of ${machine.address}:${file}`, error.details);
    });
    return groups.map((group) => ({ machine, file, group }));
  };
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

/**
 * @param holder has the snapshot
 * @throws HostError if an API server could not read the snapshot, unless the user accepts that
 */
export async function checkSecrets(
  machines: readonly Machine[],
  acceptsLoss: boolean,
  holder: Machine,
): Promise<Secrets> {
  const findingsOn = checkerOn(holder);
  const check = (machine: Machine, apiServer?: Settings): Promise<Finding[] | HostError> =>
    orHostError(findingsOn(machine, apiServer));
  const all = machines.flatMap((machine) =>
    apiServersOn(machine, machines).map(({ settings }) => ({ machine, settings })),
  );
  const known = all.filter(({ settings }) => settings.isKnown);
  const results = await onAll(known, ({ machine, settings }) => check(machine, settings));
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

  const doubts = all.flatMap(({ machine, settings }) =>
    settings.doubt ? `on ${machine.address}, ${settings.doubt}` : [],
  );
  const reasons = all.length === 0 ? ["none of the hosts has an API server of this cluster"] : doubts;
  const encrypted = reasons.length > 0 ? await check(machines.at(-1) as Machine) : [];
  const isUnchecked = Array.isArray(encrypted) && encrypted.length > 0;
  const isUnsure = isUnchecked || failures.length > 0 || findings.length > lost.length;

  return {
    unchecked: isUnsure ? "Whether the API servers can read the snapshot's encrypted Secrets is unknown." : undefined,
    warnings: [
      isUnchecked &&
        warning(
          `the snapshot has encrypted Secrets, with ${encrypted.map(({ group }) => group.key).join(", ")}, and they are not checked: ${reasons.join("; ")}.`,
        ),
      isUnchecked && sentence("Check them where an API server has its configuration, with `etcdutl check encryption`."),
      failures.map(({ message, details }) => [warning(message), details]),
      findings.map((finding) => warning(findingText(finding))),
    ],
    unreadable: [...new Set(lost.flatMap(({ group }) => group.unreadable))],
  };
}

/** @param commandOf returns an etcdctl command that reaches the cluster */
export const deletionsOf = ({ unreadable }: Secrets, commandOf: (...args: string[]) => string): Report =>
  unreadable.map((key) => commandLine(commandOf("del", key)));

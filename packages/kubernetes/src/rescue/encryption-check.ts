// Chooses the key for each restored value, and checks that the API server has it: a single value that it cannot decrypt
// fails every list of that kind, and keeps it from starting. The values in the cluster show which keys it has. The name of
// a key shows that only within one cluster: every k3s, for one, calls its key `aescbckey`.
import { toBytes } from "@etcd-ts/cli";
import { type EncryptionKey, IDENTITY, isKms, isSameKey, labelOf } from "../encryption.ts";
import { directoryOf, shortName } from "../keys.ts";
import { groupOf } from "../kinds.ts";
import { type Cluster, READ_KEYS } from "./cluster.ts";
import type { Outcome } from "./outcome.ts";
import { groupBy, listText, type Stored } from "./stored.ts";

/** Without opening these, ports, addresses, volumes and the state of a namespace cannot be checked. */
const MUST_OPEN = new Set(["namespaces", "persistentvolumeclaims", "services"]);

interface Sample {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** Returns the cluster's newest value of the same resource, and whether any passes the test. */
async function search(
  cluster: Cluster,
  { place }: Stored,
  test: (sample: Sample) => boolean,
): Promise<{ readonly newest: Sample | undefined; readonly isFound: boolean }> {
  const keys = cluster.keysOf(place).toSorted((a, b) => b.modRevision - a.modRevision);
  let newest: Sample | undefined;
  for (let at = 0, count = 1; at < keys.length; at += count, count = READ_KEYS) {
    const part = keys.slice(at, at + count).map(({ key }) => key);
    const values = await cluster.reader.read(part);
    const samples = values.flatMap((value, i) => (value ? { key: toBytes(part[i] as string), value } : []));
    newest ??= samples[0];
    if (samples.some(test)) return { newest, isFound: true };
  }
  return { newest, isFound: false };
}

const namesOf = (objects: readonly Stored[]): string => listText(objects.map(({ place }) => shortName(place)));
const orOmit = (objects: readonly Stored[]): string =>
  `or leave ${objects.length === 1 ? `it out with --exclude ${namesOf(objects)}` : "them out with --exclude"}`;
const wayOf = (label: string): string => (label === IDENTITY ? "no encryption" : `the key ${label}`);

/** Returns the key to write with, for each object that is encrypted anew; the others are written as they are. */
export async function chooseKeys(outcome: Outcome): Promise<Map<Stored, EncryptionKey>> {
  const { encryption } = outcome.cluster;
  const chosen = new Map<Stored, EncryptionKey>();
  for (const objects of groupBy(outcome.puts.values(), ({ place }) => directoryOf(place)).values()) {
    const readable = objects.filter(({ isOpaque }) => !isOpaque);
    const [first] = readable;
    const plural = first?.place.resource.split(".")[0] ?? "";
    const current = first && encryption.file ? encryption.currentKey(plural, groupOf(first.apiVersion)) : undefined;
    const canWrite = current !== undefined && !isKms(current.label);
    if (canWrite) {
      const key = await provenKey(outcome, readable, current);
      for (const each of readable) chosen.set(each, key);
    }
    const unchanged = canWrite ? objects.filter(({ isOpaque }) => isOpaque) : objects;
    for (const same of groupBy(unchanged, ({ label }) => label).values()) await checkUnchanged(outcome, same);
  }
  return chosen;
}

/**
 * Returns the file's first key if a value of the cluster has it. Otherwise the file may be ahead of the running API
 * server, or be another one: returns the key that the cluster last used, or reports a problem.
 */
async function provenKey(outcome: Outcome, objects: readonly Stored[], current: EncryptionKey): Promise<EncryptionKey> {
  const { cluster } = outcome;
  const [first] = objects as readonly [Stored];
  const keyOf = ({ key, value }: Sample): EncryptionKey | undefined => cluster.encryption.open(key, value)?.by;
  const isCurrent = (sample: Sample): boolean => {
    const by = keyOf(sample);
    return by !== undefined && isSameKey(by, current);
  };
  const { newest, isFound } = await search(cluster, first, isCurrent);
  const { resource } = first.place;
  const isChange = objects.some(({ label }) => label !== current.label);
  const says = `${cluster.encryption.file} says to write ${resource} with ${wayOf(current.label)}`;
  if (!newest && current.label !== IDENTITY && !(await outcome.isOwnSource(first.place))) {
    const cure = `create one of the ${resource} with kubectl first, ${orOmit(objects)}`;
    outcome.problems.push(
      `${says}, but the source is of another cluster, and no value of this one shows that key: ${cure}`,
    );
  } else if (!newest && isChange) outcome.warnings.push(`${says}; no other value shows whether the API server does so`);
  if (isFound || !newest) return current;
  const [last, label] = [keyOf(newest), labelOf(newest.value)];
  const way = label === current.label ? "another key of that name" : wayOf(label);
  const mismatch = `${says}, but the cluster has none written so, and last used ${way}`;
  if (last && objects.every((each) => each.label !== current.label)) {
    outcome.warnings.push(`${mismatch}, as this command does`);
    return last;
  }
  outcome.problems.push(
    `${mismatch}: pass the API server's current file, with older keys after its first one. ` +
      `If this is that file, create one of the ${resource} with kubectl first`,
  );
  return current;
}

/** @param objects of one resource, with the same label */
async function checkUnchanged(outcome: Outcome, objects: readonly Stored[]): Promise<void> {
  const { cluster, problems, warnings } = outcome;
  const { encryption } = cluster;
  const [first] = objects as readonly [Stored];
  const { label, isOpaque, place } = first;
  const names = namesOf(objects);
  if (isOpaque && !isKms(label) && (encryption.file !== undefined || MUST_OPEN.has(place.resource))) {
    problems.push(`${names}: the value ${encryption.obstacle(label)}, ${orOmit(objects)}`);
    return;
  }
  if (isOpaque && !(await outcome.isOwnSource(place))) {
    const cure = isKms(label)
      ? "revert the keys with --skip-checks if both clusters use the same KMS key"
      : "add --encryption-config with this API server's file, and the other cluster's key after its first one";
    const problem = `encrypted with ${label} in another cluster, and nothing shows that this cluster has the same key`;
    problems.push(`${names}: ${problem}; ${cure}, ${orOmit(objects)}`);
    return;
  }
  const { newest, isFound } = await search(cluster, first, ({ value }) => labelOf(value) === label);
  if (newest && !isFound && !(isKms(label) && encryption.lists(label))) {
    const now = labelOf(newest.value);
    const cure =
      isKms(label) || isKms(now)
        ? "KMS cannot be used from here, so use get -w yaml --for-apply, or add the old provider to the API server"
        : "add --encryption-config with the API server's file, and any retired key after its first one";
    const problem = `stored with ${wayOf(label)}, which the cluster no longer uses (it has ${wayOf(now)})`;
    problems.push(`${names}: ${problem}; ${cure}, ${orOmit(objects)}`);
  } else if (isKms(label)) {
    warnings.push(`${names}: encrypted with ${label}, so neither read nor checked, but written back unchanged`);
  } else if (!newest && label !== IDENTITY) {
    const cure = "--encryption-config checks that";
    warnings.push(`${names}: no other value shows whether the API server still has the key ${label}; ${cure}`);
  }
}

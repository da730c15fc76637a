// Finds out which stored values an API server can read with its encryption configuration.
import { fromBytes } from "@etcd-ts/cli";
import type { EncryptionGroup } from "@etcd-ts/cli/operations";
import { type Encryption, IDENTITY, isKms, labelOf } from "./encryption.ts";
import { placeOf } from "./keys.ts";

interface Stored {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

function stateOf(encryption: Encryption, { key, value }: Stored, isSecret: boolean): EncryptionGroup["state"] {
  const label = labelOf(value);
  // The key of another object does not tell its API group, and so not its rule.
  const isListed = isSecret
    ? encryption.keysOf("secrets", "").some((each) => each.label === label)
    : encryption.lists(label);
  if (!isListed) return "missing key";
  if (isKms(label)) return "unknown";
  return encryption.open(key, value) ? "readable" : "wrong key";
}

/** Counts the Secrets, and all other encrypted values. @param prefix the API server's --etcd-prefix */
export async function auditEncryption(
  encryption: Encryption,
  values: AsyncIterable<Stored> | Iterable<Stored>,
  prefix: string,
): Promise<EncryptionGroup[]> {
  const groups = new Map<string, EncryptionGroup & { secrets: number; otherObjects: number; unreadable: string[] }>();
  for await (const stored of values) {
    const name = fromBytes(stored.key);
    const isSecret = placeOf(name, [prefix])?.resource === "secrets";
    const key = labelOf(stored.value);
    if (key === IDENTITY && !isSecret) continue;

    const state = stateOf(encryption, stored, isSecret);
    const group = groups.get(`${state} ${key}`) ?? { key, state, secrets: 0, otherObjects: 0, unreadable: [] };
    groups.set(`${state} ${key}`, group);
    if (isSecret) group.secrets++;
    else group.otherObjects++;
    if (state === "missing key" || state === "wrong key") group.unreadable.push(name);
  }
  return [...groups.values()];
}

// Node ports and cluster IPs. The API server records those in use apart from the Services: ports as bits of one value,
// and addresses as IPAddress objects or, before Kubernetes 1.33, as bits too.
import { randomUUID } from "node:crypto";
import { isIPv4, isIPv6 } from "node:net";
import { ERROR, ExitError, terminalText, toBytes } from "@etcd-ts/cli";
import { encodeObject } from "../encode.ts";
import { encrypt } from "../encryption.ts";
import { clusterPlace, directoryOf, keyOf, placeText } from "../keys.ts";
import { storedObject } from "../object.ts";
import { fieldAt, type KubernetesObject, listAt, textAt } from "../values.ts";
import { READ_KEYS } from "./cluster.ts";
import type { Edit, Outcome } from "./outcome.ts";
import { describe, groupBy, type Stored } from "./stored.ts";

const portsOf = ({ object }: Stored): number[] =>
  [
    ...listAt(object, "spec", "ports").map((port) => fieldAt(port, "nodePort")),
    fieldAt(object, "spec", "healthCheckNodePort"),
  ]
    .map(Number)
    .filter((port) => port > 0);

const addressesOf = ({ object }: Stored): string[] =>
  [...new Set([textAt(object, "spec", "clusterIP"), ...listAt(object, "spec", "clusterIPs").map(String)])].filter(
    (address) => isIPv4(address) || isIPv6(address),
  );

const claimsOf = (service: Stored): string[] => [
  ...new Set(portsOf(service).map((port) => `node port ${port}`)),
  ...addressesOf(service).map((address) => `address ${address}`),
];

/** Returns a line for each port or address that another Service has. Reads the Services anew. */
async function collisions(outcome: Outcome, prefix: string, services: readonly Stored[]): Promise<string[]> {
  const { cluster } = outcome;
  const listed = await cluster.reader.list(directoryOf({ prefix, resource: "services" }));
  const keys = listed.map(({ key }) => key).filter((key) => !outcome.isChanged(key));
  const holders = new Map<string, Stored>();
  for (let at = 0; at < keys.length; at += READ_KEYS) {
    const part = keys.slice(at, at + READ_KEYS);
    for (const [i, value] of (await cluster.reader.read(part)).entries()) {
      const [key = "", place] = [part[i], cluster.placeOf(part[i] ?? "")];
      const other = place && value && describe(key, place, value, cluster.encryption);
      if (other) for (const claim of claimsOf(other)) holders.set(claim, other);
    }
  }
  return services.flatMap((service) =>
    claimsOf(service).flatMap((claim) => {
      const holder = holders.get(claim);
      if (!holder) return [];
      const problem = `the ${claim} of ${placeText(service.place)} now belongs to ${placeText(holder.place)}`;
      return [`${problem}: ${outcome.orExclude("give that Service another one", service.place)}`];
    }),
  );
}

/** Checks the ports and addresses of the Services that are written, and returns the edits that reserve them. */
export async function reserveForServices(outcome: Outcome): Promise<Edit[]> {
  const edits: Edit[] = [];
  const claiming = outcome.putsOf("services").filter((service) => claimsOf(service).length > 0);
  for (const [prefix, services] of groupBy(claiming, ({ place }) => place.prefix)) {
    outcome.problems.push(...(await collisions(outcome, prefix, services)));
    const rangeKey = (name: string): string => keyOf(clusterPlace(prefix, "ranges", name));
    const addresses = services.flatMap(addressesOf);
    const ports = bitsEdit(outcome, rangeKey("servicenodeports"), (range) =>
      portOffsets(range, services.flatMap(portsOf)),
    );
    edits.push(
      {
        key: ports.key,
        // The question on a terminal may have been open for long.
        async apply(value) {
          const [problem] = await collisions(outcome, prefix, services);
          if (problem !== undefined) throw new ExitError(ERROR, terminalText(problem));
          return await ports.apply(value);
        },
      },
      ...["serviceips", "secondaryserviceips"].map((name) =>
        bitsEdit(outcome, rangeKey(name), (range) => addressOffsets(range, addresses)),
      ),
      ...(await addressEdits(outcome, prefix, services)),
    );
  }
  return edits;
}

/** @param range such as `30000-32767` */
function portOffsets(range: string, ports: readonly number[]): number[] {
  const [first = 0, last = 0] = range.split("-").map(Number);
  return ports.filter((port) => first <= port && port <= last).map((port) => port - first);
}

function addressNumber(address: string): bigint {
  if (isIPv4(address)) return address.split(".").reduce((sum, part) => (sum << 8n) + BigInt(part), 0n);
  const [head = [], tail = []] = address.split("::").map((half) => half.split(":").filter(Boolean));
  const groups = [...head, ...Array<string>(8 - head.length - tail.length).fill("0"), ...tail];
  return groups.reduce((sum, group) => (sum << 16n) + BigInt(`0x${group}`), 0n);
}

/** Bit 0 stands for the address after that of the network. @param range such as `10.96.0.0/16` */
function addressOffsets(range: string, addresses: readonly string[]): number[] {
  const [network = "", length] = range.split("/");
  if (length === undefined) return [];
  // The API server uses no more of a larger range.
  const size = 2 ** (isIPv4(network) ? 32 - Number(length) : Math.min(128 - Number(length), 16));
  return addresses
    .filter((address) => isIPv4(address) === isIPv4(network))
    .map((address) => Number(addressNumber(address) - addressNumber(network) - 1n))
    .filter((offset) => offset >= 0 && offset < size);
}

/** Sets bits of a RangeAllocation, whose data is one big-endian number. A bit that is set already has no Service. */
function bitsEdit(outcome: Outcome, name: string, offsetsIn: (range: string) => readonly number[]): Edit {
  const key = toBytes(name);
  const apply = async (value: Uint8Array | undefined): Promise<Uint8Array | undefined> => {
    // A revert that includes this key restores the bits together with the Services.
    const opened = value && !outcome.isChanged(name) ? outcome.cluster.encryption.open(key, value) : undefined;
    const record = opened && storedObject(opened.plain);
    if (!opened || !record) return undefined;
    const before = BigInt(`0x0${Buffer.from(textAt(record, "data"), "base64").toString("hex")}`);
    const bits = offsetsIn(textAt(record, "range")).reduce((sum, offset) => sum | (1n << BigInt(offset)), before);
    if (bits === before) return undefined;
    const hex = bits.toString(16);
    const data = Buffer.from(hex.length % 2 === 0 ? hex : `0${hex}`, "hex").toString("base64");
    return encrypt(opened.by, key, encodeObject({ ...record, data }, opened.plain));
  };
  return { key, apply };
}

/**
 * Makes new IPAddress objects, in the version and format of one that the cluster has. The old ones cannot be used: the
 * API server at once removes an address that is older than a minute and has no Service yet.
 */
async function addressEdits(outcome: Outcome, prefix: string, services: readonly Stored[]): Promise<Edit[]> {
  const { reader, encryption } = outcome.cluster;
  const [sample] = outcome.cluster.keysOf({ prefix, resource: "ipaddresses" });
  const [stored] = sample ? await reader.read([sample.key]) : [];
  const like = sample && stored && encryption.open(toBytes(sample.key), stored);
  if (!like) return [];
  const apiVersion = textAt(storedObject(like.plain), "apiVersion");
  return services.flatMap((service) =>
    addressesOf(service).map((address) => {
      const name = keyOf(clusterPlace(prefix, "ipaddresses", address));
      const key = toBytes(name);
      outcome.replaced.add(name);
      const apply = async (value: Uint8Array | undefined): Promise<Uint8Array | undefined> => {
        const parent = fieldAt(value && storedObject(encryption.opened(key, value)), "spec", "parentRef");
        const { namespace, name } = service.place;
        if (textAt(parent, "namespace") === namespace && textAt(parent, "name") === name) return undefined;
        return encrypt(like.by, key, encodeObject({ apiVersion, ...ipAddress(address, service) }, like.plain));
      };
      return { key, apply };
    }),
  );
}

const ipAddress = (address: string, { place }: Stored): KubernetesObject => ({
  kind: "IPAddress",
  metadata: {
    name: address,
    uid: randomUUID(),
    creationTimestamp: new Date().toISOString().replace(/\.\d+/, ""),
    labels: {
      "ipaddress.kubernetes.io/ip-family": isIPv4(address) ? "IPv4" : "IPv6",
      "ipaddress.kubernetes.io/managed-by": "ipallocator.k8s.io",
    },
  },
  spec: { parentRef: { group: "", resource: "services", namespace: place.namespace, name: place.name } },
});

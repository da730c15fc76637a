/** Snapshots of etcd in which one cost of the tools dominates: free pages, rows, or bytes. Each run writes the same sizes. */
import { randomBytes } from "node:crypto";
import path from "node:path";
import type { Client } from "@etcd-ts/client";
import { type Init, KV, type RequestOp } from "@etcd-ts/client/wire";
import { snapshotOf } from "./production-snapshot.ts";

const CALL = { timeoutMs: 120_000 };
const VALUE_BYTES_MAX = 600_000;

interface Round {
  readonly keys: number;
  /** The share of the keys that the round changes. */
  readonly share: number;
  readonly perTxn: number;
}

class Filler {
  readonly #client: Client;
  readonly #text = Buffer.from(randomBytes(VALUE_BYTES_MAX / 2).toString("hex"));
  #seed = 1;
  #revision = 0;

  constructor(client: Client) {
    this.#client = client;
  }

  random(): number {
    this.#seed = (this.#seed * 48_271) % 2_147_483_647;
    return this.#seed / 2_147_483_647;
  }

  put(key: string, valueBytes: number, start = ""): Init<RequestOp> {
    const value = Buffer.concat([Buffer.from(start), this.#text.subarray(0, Math.floor(valueBytes))]);
    return { request: { kind: "requestPut", value: { key: Buffer.from(key), value } } };
  }

  /** Changes random keys in random order. */
  async write({ keys, share, perTxn }: Round, changeOf: (i: number) => Init<RequestOp>): Promise<void> {
    const chosen = Array.from({ length: keys }, (_, i) => ({ i, rank: this.random() }))
      .filter(({ rank }) => rank < share)
      .sort((a, b) => a.rank - b.rank);
    for (let first = 0; first < chosen.length; first += perTxn) {
      const success = chosen.slice(first, first + perTxn).map(({ i }) => changeOf(i));
      this.#revision = (await this.#client.call(KV.methods.txn, { success }, CALL)).header!.revision;
    }
  }

  async compact(): Promise<void> {
    await this.#client.call(KV.methods.compact, { revision: this.#revision, physical: true }, CALL);
  }
}

/** Writes Kubernetes objects of 1 to 30 kB, in rounds of updates and compactions that leave half of the file free. */
async function fillAged(filler: Filler): Promise<void> {
  const round = { keys: 13_000, perTxn: 10 };
  const keyOf = (i: number) => `/registry/pods/ns${i % 50}/app-${i}`;
  const put = (i: number) => filler.put(keyOf(i), 1_000 * 30 ** filler.random(), "k8s\0");

  await filler.write({ ...round, share: 1 }, put);
  for (let count = 0; count < 4; count++) {
    await filler.write({ ...round, share: 0.6 }, put);
    await filler.compact();
  }
  await filler.write({ ...round, share: 0.3 }, (i) => ({
    request: { kind: "requestDeleteRange", value: { key: Buffer.from(keyOf(i)) } },
  }));
  await filler.compact();
  await filler.write({ ...round, share: 0.15 }, put);
}

/** Writes a million keys with values of 8 to 40 bytes, and a tenth of them again. */
async function fillTiny(filler: Filler): Promise<void> {
  const put = (i: number) => filler.put(`/svc/${i % 997}/node-${i}`, 8 + (i % 33));
  for (const share of [1, 0.1]) await filler.write({ keys: 1_000_000, share, perTxn: 125 }, put);
}

/** Writes 400 values of 400 to 600 kB, and a tenth of them again. */
async function fillLarge(filler: Filler): Promise<void> {
  const put = (i: number) => filler.put(`/releases/${i}`, VALUE_BYTES_MAX - 200_000 * filler.random());
  for (const share of [1, 0.1]) await filler.write({ keys: 400, share, perTxn: 1 }, put);
}

const FILLS = { aged: fillAged, tiny: fillTiny, large: fillLarge };

export const SHAPES = Object.keys(FILLS);

/**
 * Returns the path of the snapshot in `folder`, and first creates it if it is missing.
 * @param options.bin the folder of the original etcd and etcdctl
 */
export function shapedSnapshot(
  folder: string,
  { bin, shape }: { readonly bin: string; readonly shape: keyof typeof FILLS },
): Promise<string> {
  return snapshotOf({ file: path.join(folder, `${shape}.db`), bin }, (client) => FILLS[shape](new Filler(client)));
}

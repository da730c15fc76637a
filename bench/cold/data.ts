/** The data sets, written by the real etcd. */
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { type Client, connect } from "@etcd-ts/client";
import { KV } from "@etcd-ts/client/wire";
import { Member, must, ourBin } from "../../test/e2e/harness/processes.ts";

const AGED_KEYS = 80_000;
const ROUNDS = 25;
const SMALL_KEYS = 200_000;
const NAMESPACES = 50;
const PUTS_PER_TXN = 50;
const CALL = { timeoutMs: 120_000 };
const FLAGS = ["--unsafe-no-fsync", "--log-level=error", "--snapshot-count=100"];

/** Folders of members, and snapshots. */
export const DATA_SETS = ["aged", "aged.db", "aged-lmdb", "mostly-free", "small.db"] as const;

type Pair = { readonly key: Buffer; readonly value: Buffer };

const text = Buffer.from(randomBytes(100_000).toString("hex"));

/** Returns an object like those of Kubernetes: half are small events, and one in 400 has 100 kB. */
function objectOf(i: number): Pair {
  const bytes = i % 400 === 0 ? 100_000 : i % 2 === 1 ? 400 + (i % 500) : 1_000 + ((i * 7_919) % 8_000);
  const key = Buffer.from(`/registry/ns${i % NAMESPACES}/app-${i}`);
  return { key, value: text.subarray(i, i + bytes) };
}

const eventOf = (i: number): Pair => ({
  key: Buffer.from(`/registry/events/ns${i % NAMESPACES}/app-${i}`),
  value: Buffer.from(`k8s\0\n\v\n\x02v1\x12\x05Event\x12\x30\n\x05app-${i}\x12"note"`.padEnd(76, "0")),
});

/** Returns the revision afterwards. */
async function write(client: Client, pairs: readonly Pair[]): Promise<number> {
  let revision = 0;
  for (let first = 0; first < pairs.length; first += PUTS_PER_TXN) {
    const success = pairs
      .slice(first, first + PUTS_PER_TXN)
      .map((value) => ({ request: { kind: "requestPut", value } }) as const);
    revision = (await client.call(KV.methods.txn, { success }, CALL)).header!.revision;
  }
  return revision;
}

const compact = (client: Client, revision: number) =>
  client.call(KV.methods.compact, { revision, physical: true }, CALL);

/** Each round overwrites a twentieth of the keys and compacts, so later rows fill gaps all over the file. */
async function age(client: Client): Promise<void> {
  let seed = 1;
  const anyObject = (): Pair => {
    seed = (seed * 48_271) % 2_147_483_647;
    return objectOf(seed % AGED_KEYS);
  };
  const all = Array.from({ length: AGED_KEYS }, (_, i) => objectOf(i));
  let revision = await write(client, all);
  for (let round = 0; round < ROUNDS; round++) {
    const changed = new Map(Array.from({ length: AGED_KEYS / 20 }, anyObject).map((pair) => [`${pair.key}`, pair]));
    const before = revision;
    revision = await write(client, [...changed.values()]);
    await compact(client, before);
  }
}

/** Deletes most namespaces. The pages of the others stay scattered, which is the hardest case for skipping free ones. */
async function thinOut(client: Client): Promise<void> {
  for (let namespace = 0; namespace < 0.8 * NAMESPACES; namespace++) {
    await client.kv.delete(`/registry/ns${namespace}/`, { prefix: true });
  }
  await compact(client, await write(client, [eventOf(0)]));
}

/** Creates the data sets in `folder`, unless an earlier run has. */
export async function createDataSets(folder: string, peer: string): Promise<void> {
  const at = (name: string): string => path.join(folder, name);
  if (fs.existsSync(at("complete"))) return;
  for (const name of [...DATA_SETS, "small"]) fs.rmSync(at(name), { recursive: true, force: true });
  const fill = async (name: string, bin: string, work: (client: Client) => Promise<unknown>, isSaved = false) => {
    await using member = await Member.start({ bin, dataDir: at(name), flags: FLAGS });
    await using client = await connect({ endpoints: [member.endpoint] });
    await work(client);
    const save = [`--endpoints=${member.endpoint}`, "snapshot", "save", at(`${name}.db`)];
    if (isSaved) await must("etcdctl", save, { bin });
    await member.stop();
  };

  await fill("aged", peer, age, true);
  await fill("aged-lmdb", ourBin, age);
  fs.cpSync(at("aged"), at("mostly-free"), { recursive: true });
  await fill("mostly-free", peer, thinOut);
  const events = Array.from({ length: SMALL_KEYS }, (_, i) => eventOf(i));
  await fill("small", peer, (client) => write(client, events), true);
  fs.rmSync(at("small"), { recursive: true });
  fs.writeFileSync(at("complete"), "");
}

/** Data sets as snapshot files of etcd, for benchmarks. */
import fs from "node:fs";
import path from "node:path";
import { type Client, connect } from "@etcd-ts/client";
import { KV } from "@etcd-ts/client/wire";
import { Member, must, temporaryFolder } from "./processes.ts";
import { fillProduction, type ProductionOptions } from "./production-data.ts";

/**
 * Returns the path of the snapshot in `folder`, and first creates it if it is missing.
 * @param options.bin the folder of the original etcd and etcdctl
 */
export function productionSnapshot(
  folder: string,
  options: ProductionOptions & { readonly bin: string },
): Promise<string> {
  const { bin, bytes, seed = 1 } = options;
  const file = path.join(folder, `production-${bytes / 1e6}MB-${seed}.db`);
  return snapshotOf({ file, bin }, (client) => fillProduction(client, options));
}

const PUTS_PER_TXN = 125;

/** Like {@link productionSnapshot}, for keys of 50 bytes with values of 64 bytes, each written once. */
export function smallKeysSnapshot(
  folder: string,
  { bin, keys }: { readonly bin: string; readonly keys: number },
): Promise<string> {
  const value = Buffer.alloc(64, "v");
  return snapshotOf({ file: path.join(folder, `small-${keys}.db`), bin }, async (client) => {
    for (let first = 0; first < keys; first += PUTS_PER_TXN) {
      const success = Array.from({ length: Math.min(PUTS_PER_TXN, keys - first) }, (_, i) => {
        const key = Buffer.from(`/devices/${String(first + i).padStart(35, "0")}/state`);
        return { request: { kind: "requestPut", value: { key, value } } } as const;
      });
      await client.call(KV.methods.txn, { success }, { timeoutMs: 60_000 });
    }
  });
}

/** Returns `file`, and first saves a member that `fill` has filled to it if it is missing. */
export async function snapshotOf(
  { file, bin }: { readonly file: string; readonly bin: string },
  fill: (client: Client) => Promise<unknown>,
): Promise<string> {
  if (fs.existsSync(file)) return file;
  using work = temporaryFolder("production");
  const flags = ["--unsafe-no-fsync", "--log-level=error", "--quota-backend-bytes=8000000000"];
  await using member = await Member.start({ bin, dataDir: path.join(work.path, "member"), flags });
  await using client = await connect({ endpoints: [member.endpoint] });
  await fill(client);
  await must("etcdctl", [`--endpoints=${member.endpoint}`, "snapshot", "save", file], { bin });
  return file;
}

/** A member of etcd that is kept in testdata, because etcd chooses other pages in each run. */
import fs from "node:fs";
import path from "node:path";
import { deserialize, serialize } from "node:v8";
import { brotliCompressSync, brotliDecompressSync, constants } from "node:zlib";
import { realBin, repoRoot, temporaryFolder } from "../harness/processes.ts";
import { type AgedMember, ageMember } from "./aged-member.ts";
import { withoutLastZeros } from "./damages.ts";

const FILE = path.join(repoRoot, "test/e2e/salvage/testdata/member.br");

type Stored = Omit<AgedMember, "dataDir"> & { readonly files: readonly (readonly [string, Buffer])[] };

async function record(bin: string): Promise<void> {
  using folder = temporaryFolder("aged");
  const { dataDir, ...aged } = await ageMember({ bin, folder: folder.path, seed: 1, isRestored: true, steps: 400 });
  const names = fs.readdirSync(dataDir, { recursive: true, encoding: "utf8" });
  const stored: Stored = {
    ...aged,
    images: aged.images.map(withoutLastZeros),
    states: new Map([...aged.states].slice(-1)),
    files: names
      .filter((name) => /\.(?:wal|snap)$/.test(name))
      .map((name) => [name, fs.readFileSync(path.join(dataDir, name))]),
  };
  const params = { [constants.BROTLI_PARAM_QUALITY]: 9, [constants.BROTLI_PARAM_LGWIN]: 24 };
  fs.writeFileSync(FILE, brotliCompressSync(serialize(stored), { params }));
}

/** Writes the member into a directory. To record another one, delete the file and set ETCD_REAL_BIN. */
export async function storedMember(dataDir: string): Promise<AgedMember> {
  if (realBin && !fs.existsSync(FILE)) await record(realBin);
  const { files, ...aged } = deserialize(brotliDecompressSync(fs.readFileSync(FILE))) as Stored;
  for (const [name, bytes] of [...files, [aged.database, aged.images.at(-1) as Buffer] as const]) {
    fs.mkdirSync(path.dirname(path.join(dataDir, name)), { recursive: true });
    fs.writeFileSync(path.join(dataDir, name), bytes);
  }
  return { ...aged, dataDir };
}

/** The production-shaped data set as a snapshot file of etcd, for benchmarks. */
import fs from "node:fs";
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { Member, must, temporaryFolder } from "./processes.ts";
import { fillProduction, type ProductionOptions } from "./production-data.ts";

/**
 * Returns the path of the snapshot in `folder`, and first creates it if it is missing.
 * @param options.bin the folder of the original etcd and etcdctl
 */
export async function productionSnapshot(
  folder: string,
  options: ProductionOptions & { readonly bin: string },
): Promise<string> {
  const { bin, bytes, seed = 1 } = options;
  const file = path.join(folder, `production-${bytes / 1e6}MB-${seed}.db`);
  if (fs.existsSync(file)) return file;
  using work = temporaryFolder("production");
  const flags = ["--unsafe-no-fsync", "--log-level=error", "--quota-backend-bytes=8000000000"];
  await using member = await Member.start({ bin, dataDir: path.join(work.path, "member"), flags });
  await using client = await connect({ endpoints: [member.endpoint] });
  await fillProduction(client, options);
  await must("etcdctl", [`--endpoints=${member.endpoint}`, "snapshot", "save", file], { bin });
  return file;
}

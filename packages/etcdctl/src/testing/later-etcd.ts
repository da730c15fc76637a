// What the leaders of real clusters of etcd 3.6 and 3.7 have reported.
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { StatusResponse } from "@etcd-ts/client/wire";

const FOLDER = path.join(import.meta.dirname, "../../../../test/e2e/testdata/later-etcd");

export function recordedLeader(version: string): { readonly page: string; readonly status: StatusResponse } {
  const page = execFileSync("tar", ["-xzOf", `etcd-${version}.tar.gz`, "metrics.txt"], {
    cwd: FOLDER,
    encoding: "utf8",
  });
  const { status: all } = JSON.parse(fs.readFileSync(path.join(FOLDER, `etcd-${version}.json`), "utf8"));
  const own = all.find(
    (each: { leader: string; header: { member_id: string } }) => each.leader === each.header.member_id,
  );

  const leader = BigInt(`0x${own.leader}`);
  const header = { clusterId: BigInt(`0x${own.header.cluster_id}`), memberId: leader, revision: own.header.revision };
  return { page, status: StatusResponse.create({ ...own, header, leader }) };
}

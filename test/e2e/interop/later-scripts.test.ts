/** What scripts for the tools of etcd 3.6 and 3.7 rely on. The values are those of 3.6.14 and 3.7.1, which must pass too. */
import path from "node:path";
import { expect, it } from "vitest";
import { Member, must, ourBin, temporaryFolder, until } from "../harness/processes.ts";

const real36 = process.env["ETCD_REAL_36_BIN"] ?? "";
const real37 = process.env["ETCD_REAL_37_BIN"] ?? "";
const HEADER = "ClusterID MemberID Revision RaftTerm";
const STATUS_FIELDS =
  `${HEADER} Version StorageVersion DBSize DBSizeInUse DBSizeQuota Leader IsLearner RaftIndex RaftTerm ` +
  "RaftAppliedIndex Errors Endpoint DowngradeTargetVersion DowngradeEnabled";

const namesIn = (fields: string) => fields.match(/(?<=^")\w+/gm)?.join(" ");

it.for([
  ["our tools and server", "3.6", ourBin, ourBin],
  ["our tools and etcd", "3.6", ourBin, real36],
  ["our tools and etcd", "3.7", ourBin, real37],
  ["the originals of", "3.6", real36, real36],
  ["the originals of", "3.7", real37, real37],
] as const)("a script reads fields, counts keys and restores with %s %s", async ([, version, tools, bin], { skip }) => {
  skip(bin === "", "needs the real release");
  using folder = temporaryFolder("scripts");
  const cwd = folder.path;
  const flags = ["--quota-backend-bytes=100000000", ...(bin === ourBin ? [`--emulated-version=${version}`] : [])];
  await using member = await Member.start({ dataDir: path.join(cwd, "data"), bin, flags });
  const ctl = (line: string, { endpoint } = member) =>
    must("etcdctl", [`--endpoints=${endpoint}`, ...line.split(" ")], { bin: tools, cwd });
  const utl = (line: string, bin: string = tools) => must("etcdutl", line.split(" "), { bin, cwd });
  const keysIn = async (file: string) => JSON.parse(await utl(`snapshot status ${file} -w json`)).totalKey;
  const status = () => ctl("endpoint status -w fields");

  await until("the member has its storage version", async () =>
    (await status()).includes(`"StorageVersion" : "${version}.0"`),
  );
  const fields = await status();
  expect(namesIn(fields)).toBe(STATUS_FIELDS);
  expect(fields).toMatch(/"DBSizeInUse" : [1-9]\d+\n"DBSizeQuota" : 100000000\n/);
  expect(fields).toContain('"DowngradeTargetVersion" : ""\n"DowngradeEnabled" : false\n\n');

  for (const line of ["put /a 1", "put /b 1", "put /c 1", "put /a 2", "del --from-key /b", "put /c 2"]) await ctl(line);
  expect(await ctl("endpoint hashkv -w fields --rev=5")).toMatch(/\n"Hash" : \d+\n"HashRevision" : 5\n\n$/);
  await ctl("snapshot save two.db");
  await ctl("del --prefix /");
  await ctl("snapshot save none.db");
  expect([await keysIn("two.db"), await keysIn("none.db")]).toEqual([2, 0]);

  await utl("salvage two.db --output salvaged.db", ourBin);
  expect(await keysIn("salvaged.db")).toBe(2);
  // etcd's tool also counts the row without a key that marks the new revision.
  await utl("snapshot restore none.db --bump-revision=100 --mark-compacted");
  expect(await keysIn("default.etcd/member/snap/db")).toBe(tools === ourBin ? 0 : 1);

  await utl("snapshot restore two.db --name=m1 --initial-cluster=m1=http://localhost:2380");
  expect(await keysIn("m1.etcd/member/snap/db")).toBe(2);
  await using restored = await Member.start({ dataDir: path.join(cwd, "m1.etcd"), bin, flags });
  expect(await ctl("get --prefix /", restored)).toBe("/a\n2\n/c\n2\n");
});

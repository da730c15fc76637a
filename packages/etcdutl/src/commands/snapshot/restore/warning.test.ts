import { openStore, rewriteSnapshot } from "@etcd-ts/server/storage";
import { expect, it } from "vitest";
import { run, temporaryFolder, writeChanges } from "../../../testing/harness.ts";

const CLUSTER = "--initial-cluster=default=http://localhost:2380";
const BUMP = ["--bump-revision=5", "--mark-compacted"];

function staged(value = "v", members: Parameters<typeof writeChanges>[2] = []) {
  const folder = temporaryFolder();
  const file = `${folder}/s.db`;
  writeChanges(
    file,
    [
      ["first", "v"],
      ["k", value],
    ],
    members,
  );
  const warningsOf = async (...flags: string[]) => {
    const { code, err } = await run(["snapshot", "restore", file, `--data-dir=${folder}/d`, "--dry-run", ...flags]);
    expect(code, err).toBe(0);
    return err;
  };
  return { folder, file, warningsOf };
}

it.each([
  [[], false],
  [["--bump-revision=0"], true],
  [BUMP, false],
  [["--all"], false],
  [["--all", "--bump-revision=0"], true],
  [["--replace"], false],
  [["--replace", "--bump-revision=0"], true],
])("a restore with %j warns of Kubernetes data, and advises --compact: %s", async (flags, isUnbumped) => {
  const err = await staged("k8s\0object").warningsOf(CLUSTER, "--quota-backend-bytes=1000", ...flags);
  expect(err).toContain("more than the quota of 1.0 kB");
  expect([err.includes("its revision goes back"), err.includes("--compact ")]).toEqual([isUnbumped, isUnbumped]);
});

it("a restore neither warns of other data than that of Kubernetes, nor advises a flag that it has", async () => {
  const err = await staged().warningsOf("--quota-backend-bytes=1000", "--compact");
  expect(err).toMatch(/^Warning: .*NOSPACE.*--quota-backend-bytes\.\n$/);
  expect(err).not.toContain("--compact");
});

it("a dry run compares the future size with the quota, unless that is disabled", async () => {
  const { warningsOf } = staged();
  expect(await warningsOf()).toMatch(/ will take \d+ kB, 0% of .* 2.1 GB\.\n$/);
  expect(await warningsOf("--quota-backend-bytes=-1")).toMatch(/ will take \d+ kB\.\n$/);
});

it.each(["NOSPACE", "CORRUPT"] as const)("a restore names the alarm %s", async (alarm) => {
  const { folder, file } = staged();
  using base = openStore(file, "bbolt");
  const alarms = [{ memberId: 7n, alarm }];
  await rewriteSnapshot({ base, keyRows: [], leases: [], alarms, compactRevision: -1, path: `${file}2` });
  const { err } = await run(["snapshot", "restore", `${file}2`, `--data-dir=${folder}/d`, "--dry-run"]);
  expect(err).toContain(`the alarm ${alarm}.`);
});

it("a restore into the default member counts only voters as lost, and prints a command that works", async () => {
  const learner = { name: "learner", peerURLs: ["http://127.0.0.1:2"], isLearner: true };
  const besideLearner = (url: string) => staged("v", [{ name: "voter", peerURLs: [url] }, learner]);
  expect(await besideLearner("http://localhost:2380").warningsOf()).not.toContain("Warning");
  const { folder, warningsOf } = besideLearner("http://127.0.0.1:1");
  const err = await warningsOf(`--wal-dir=${folder}/log`);
  expect(err).not.toContain("learner");
  const [, advised] = /^ {2}etcdutl (.*)/m.exec(err)!;
  expect(await run(advised!.replace("=restored", `=${folder}/all`).split(" "))).toMatchObject({
    code: 0,
    out: expect.stringContaining("would restore 1 member"),
  });
});

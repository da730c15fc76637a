import fs from "node:fs";
import { restoreFlags } from "@etcd-ts/cli";
import { expect, it, vi } from "vitest";
import type { CommandContext } from "../../../context.ts";
import { restoreCommandLine } from "../../../restore-command.ts";
import { run, temporaryFolder, writeChanges } from "../../../testing/harness.ts";
import { requireSnapshotFile } from "./commands.ts";
import { readOptions } from "./options.ts";

const MEMBERS = [1, 2].map((n) => ({ name: `m${n}`, peerURLs: [`http://127.0.0.1:${n}`] }));
const PASSED_ON = [
  "--wal-dir=/log",
  "--backend=lmdb",
  "--compact=true",
  "--quota-backend-bytes=7000000",
  "--skip-hash-check=true",
  "--drop-alarms",
];
const OF_REPLACE = ["--yes", "--timeout=9s"];
/** Only a repository takes these. */
const OF_REPOSITORY = ["--identity=key.txt", "--s3-endpoint=http://127.0.0.1:1"];

function staged() {
  const folder = temporaryFolder();
  writeChanges(`${folder}/s.db`, [["k", "v"]], MEMBERS);
  return (...flags: string[]) => run(["snapshot", "restore", `${folder}/s.db`, `--data-dir=${folder}/d`, ...flags]);
}

it.each([
  ["--all", PASSED_ON],
  ["--replace", [...PASSED_ON.filter((flag) => flag !== "--drop-alarms"), "--drop-alarms=false", ...OF_REPLACE]],
])("restore %s passes the typed flags on to the command of each machine, and no others", async (mode, flags) => {
  const restore = staged();
  const wordsOf = async (...typed: string[]): Promise<string[][]> => {
    const { out, err } = await restore(
      mode,
      "--print-commands",
      "--bump-revision=5",
      "--initial-cluster-token=t",
      ...typed,
    );
    expect(out, err).toContain("etcdutl");
    return out.match(/^etcdutl .*/gm)!.map((line) => line.split(" "));
  };
  const plain = await wordsOf();
  expect(plain).toHaveLength(2);
  const wanted = plain.map((words) => [...words, ...flags].sort());
  expect((await wordsOf(...flags)).map((words) => words.sort())).toEqual(wanted);
});

it("the command of each machine gets the flags that open a repository", () => {
  const typed = new Map(OF_REPOSITORY.map((flag) => flag.slice(2).split("=") as [string, string]));
  const read = (name: string) => typed.get(name) ?? "";
  const changed = (name: string) => typed.has(name);
  const flags = { changed, text: read, string: read, bool: read, bigint: read, number: read };
  const context = { flags, command: { options: [] }, io: { env: {} } } as unknown as CommandContext;
  const line = restoreCommandLine("s3://bucket", readOptions(context, "s3://bucket").passedOn);
  expect(line).toBe(`etcdutl snapshot restore s3://bucket ${OF_REPOSITORY.join(" ")}`);
});

it("each flag of a restore is either passed on to the printed commands, or decided when they are printed", () => {
  const decided = [
    ...["data-dir", "name", "initial-advertise-peer-urls", "initial-cluster", "initial-cluster-token"],
    ...["bump-revision", "mark-compacted", "snapshot-revision", "rev", "to-time", "to-revision", "chain"],
    ...["all", "replace", "print-commands", "any-machine", "dry-run", "drop-short-leases", "initial-memory-map-size"],
  ];
  const passed = [...PASSED_ON, ...OF_REPLACE, ...OF_REPOSITORY].map((flag) => flag.slice(2).split("=")[0]);
  const names = restoreFlags().map((flag) => flag.name());
  expect(names.filter((name) => !decided.includes(name) && !passed.includes(name))).toEqual([]);
});

it("restore --replace does not take the current directory for an empty --data-dir", async () => {
  expect(await staged()("--replace", "--dry-run", "--data-dir=")).toMatchObject({ code: 128, out: "" });
});

it("restore --replace says that it has changed nothing if it only prints the commands", async () => {
  expect(await staged()("--replace")).toMatchObject({
    code: 1,
    out: expect.stringMatching(/^# .*from the snapshot.*stop etcd.*\netcdutl snapshot restore /s),
    err: expect.stringContaining("Error: nothing was changed"),
  });
});

it("a dry run names the members of the new cluster, and their source", async () => {
  const restore = staged();
  const typed = "--initial-cluster=a=http://127.0.0.1:1";
  expect((await restore("--all", "--dry-run")).err).toContain("come from the snapshot");
  expect((await restore("--all", "--dry-run", typed)).err).not.toContain("come from");
  expect((await restore("--replace", "--dry-run", typed)).out).toMatch(/^members +a=http:..127.0.0.1:1 .*the flags/m);
});

it("restore --replace does not blame the names of the members for a directory that it cannot read", async () => {
  const restore = staged();
  const { readdirSync } = fs;
  using _read = vi.spyOn(fs, "readdirSync").mockImplementation((dir, ...rest) => {
    if (`${dir}`.includes("member.restoring/")) throw Object.assign(new Error("denied"), { code: "EACCES" });
    return readdirSync(dir, ...rest);
  });
  const agreed = ["--name=m1", "--bump-revision=5", "--initial-cluster-token=t"];
  expect((await restore("--replace", ...agreed)).err).toContain("could not be read");
});

it("requireSnapshotFile() accepts a URL in a working folder that the user cannot enter", () => {
  using _stat = vi.spyOn(fs, "statSync").mockImplementation(() => {
    throw Object.assign(new Error("permission denied"), { code: "EACCES" });
  });
  expect(() => requireSnapshotFile("s3://backups/etcd")).not.toThrow();
});

/** The reading commands with --from, --rev and --to-time. With ETCD_REAL_BIN, the cluster is etcd's. */
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { promisify } from "node:util";
import { type Client, connect, putOp } from "@etcd-ts/client";
import { KV } from "@etcd-ts/client/wire";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { afterAll, beforeAll, expect, it } from "vitest";
import { FakeServer } from "../../../packages/client/src/testing/fake-server.ts";
import { rangesOf, tools } from "../backup/harness.ts";
import { cleanEnvironment, Member, must, ourBin, realBin, run, temporaryFolder } from "../harness/processes.ts";
import { metric } from "../harness/resource-usage.ts";

const folder = temporaryFolder("from");
const at = (name: string) => path.join(folder.path, name);
let member: Member;
let client: Client;
/** The last revision at which /app/color exists. */
let blue = 0;

const options = (env = {}) => ({ bin: tools, cwd: folder.path, env: { ETCDCTL_ENDPOINTS: member.endpoint, ...env } });
const ctl = (line: string, env = {}) => run("etcdctl", line.split(" "), options(env));
const out = (line: string, env = {}) => must("etcdctl", line.split(" "), options(env));
const utl = (line: string) => must("etcdutl", line.split(" "), options());
const revision = async () => (await client.call(KV.methods.range, { key: Uint8Array.of(0) })).header!.revision;
const SOURCES = ["saved.db", "repository"];

beforeAll(async () => {
  member = await Member.start({
    dataDir: at("data"),
    bin: realBin ?? ourBin,
    flags: ["--unsafe-no-fsync", "--bcrypt-cost=4"],
  });
  client = await connect({ endpoints: [member.endpoint] });
  const identity = await generateX25519Identity();
  fs.writeFileSync(at("key.txt"), identity);
  await client.lease.grant(3_600, { id: 31n });
  await out("put /app/leased 1 --lease=1f");
  await out("backup run repository --once");
  await out(`backup run sealed --once --recipient=${await identityToRecipient(identity)}`);
  await client.put("/app/spec", '{"replicas":4}');
  await client.put("/app/color", "red");
  await client.put("/app/color", "blue");
  blue = await revision();
  await client.delete("/app/color");
  for (const name of ["repository", "sealed"]) await out(`backup run ${name} --once`);
  await out("snapshot save saved.db");
});

afterAll(async () => {
  await client[Symbol.asyncDispose]();
  await member.kill();
  folder[Symbol.dispose]();
});

it.each([
  "get /app/color",
  "get /app/ --prefix --limit=2 --order=DESCEND --sort-by=MODIFY",
  "get /app/ --prefix --limit=1 --sort-by=CREATE",
  "get /app/c /app/m --keys-only",
  "get /app/ --grep=replicas:.4",
  "ls /app/ -l",
  "export",
  "history /app/color",
])("%s prints the same at --rev from every source", async (line) => {
  const live = await out(`${line} --rev=${blue}`);
  expect(live).not.toBe("");
  for (const source of SOURCES) {
    expect(
      (await out(`${line} --rev=${blue} --from=${source}`)).replace(/ (?:at|between|and) 20[^\n]*?[+-]\d\d:\d\d/g, ""),
    ).toBe(live);
  }
});

it("get -w json, space and etcdutl's commands take --rev on every source", async () => {
  const json = async (line: string) => JSON.parse(await out(`${line} --rev=${blue} -w json`));
  for (const source of SOURCES) {
    const range = await json(`get --prefix /app/ --limit=1 --from=${source}`);
    expect({ ...range, header: 0 }).toEqual({ ...(await json("get --prefix /app/ --limit=1")), header: 0 });
    expect((await json(`space --from=${source}`)).prefixes).toEqual((await json("space")).prefixes);
    expect(await utl(`get ${source} --grep=^blue --rev=${blue}`)).toBe("/app/color\nblue\n");
    expect(await utl(`ls ${source} /app/ --to-revision=${blue}`)).toContain("/app/color");
    expect(JSON.parse(await utl(`space ${source} --rev=${blue} -w json`))).toMatchObject({ revision: blue, keys: 3 });
  }
});

it("history has the same filters on every source", async () => {
  const revisions = (text: string) =>
    [...text.matchAll(/(?:^revision |^| {2})(\d+)(?: at | between |,| {2})/gm)].map(([, each]) => Number(each));
  for (const [filter, expected] of [
    ["--prefix /app/c --deletions", [blue + 1]],
    ["--prefix /app/ --limit=2", [blue + 1, blue]],
    [`--prefix /app/c --rev=${blue}`, [blue, blue - 1]],
  ] as const) {
    expect(revisions(await out(`history ${filter}`))).toEqual(expected);
    for (const source of SOURCES) {
      expect(revisions(await out(`history ${filter} --from=${source}`))).toEqual(expected);
      expect(revisions(await utl(`history ${source} ${filter}`))).toEqual(expected.toReversed());
    }
  }
  expect(revisions(await out("history /app/color --from=repository --since=2h"))).toHaveLength(3);
  expect(await ctl("history /app/color --from=saved.db --since=2h")).toMatchObject({
    code: 128,
    stderr: "Error: --since requires a backup repository, because etcd does not record times\n",
  });
});

it.each([
  ["get k --from=saved.db --rev=999", 1, "revision 999 is not in saved.db, which has the revisions 1 to"],
  ["ls --from=saved.db --to-time=1h", 128, "--to-time requires a backup repository, but saved.db is not one"],
  ["export --to-time=1h", 128, "--to-time requires --from"],
  ["export --from=absent.db", 1, "absent.db: no such file or directory"],
  ["space --from=sealed", 1, "sealed is encrypted: give its private key with --identity"],
  ["diff saved.db repository", 1, "Run this instead: etcdutl diff saved.db repository"],
])("%s fails with one clear error", async (line, code, text) => {
  expect(await ctl(line)).toMatchObject({ code, stdout: "", stderr: expect.stringContaining(text) });
});

it("a key may come from a pipe or an environment variable", async () => {
  const shell = (line: string) =>
    promisify(execFile)("bash", ["-c", `exec "$0"/etcdctl ${line}`, tools], {
      ...options(),
      env: cleanEnvironment(options().env),
    });
  const piped = "--identity <(cat key.txt)";
  expect((await shell(`history /app/color --from=sealed ${piped}`)).stdout).toContain("+ blue");
  expect((await shell(`backup run sealed --once --verify-interval=1h ${piped}`)).stderr).toMatch(/verif/);
  expect(await out(`get /app/color --from=sealed --rev=${blue}`, { ETCDCTL_IDENTITY: "key.txt" })).toContain("blue");
  expect(await ctl("backup verify sealed", { ETCDCTL_IDENTITY: "key.txt", ETCDCTL_KEEP_DAILY: "7" })).toMatchObject({
    code: 0,
    stderr: "",
  });
});

it("a snapshot needs no TMPDIR, and a repository names it", async () => {
  const env = { TMPDIR: at("absent") };
  expect(await out(`revert /app/color --from=saved.db --rev=${blue} --dry-run`, env)).toContain("PUT 4 bytes");
  for (const line of ["revert /app/color --from=repository", "ui --from=repository"]) {
    const { code, stderr } = await ctl(line, env);
    expect([code, stderr]).toEqual([
      1,
      expect.stringMatching(/^Error: cannot write a temporary file in .*absent: .*TMPDIR[^\n]*\n$/),
    ]);
  }
});

it("ls -l shows leases that a range of only keys omits, as in etcd 3.7", async () => {
  await using relay = await FakeServer.start();
  relay.on(KV.methods.range, async (request) => {
    const response = await client.call(KV.methods.range, request);
    return { ...response, kvs: response.kvs.map((kv) => (request.keysOnly ? { ...kv, lease: 0n } : kv)) };
  });
  expect(await out("ls /app/ -l", { ETCDCTL_ENDPOINTS: relay.endpoint })).toMatch(/000000000000001f {2}\/app\/leased/);
});

it("backup restore writes the data directory of a revision", async () => {
  await out(`backup restore repository --rev=${blue} --data-dir=restored`);
  expect(await utl("get restored /app/color")).toBe("/app/color\nblue\n");
});

it("del --dry-run names the keys and deletes none, and revert reaches a key that a snapshot has deleted", async () => {
  const before = await revision();
  expect(await ctl("del --prefix /app/ --dry-run")).toMatchObject({
    code: 0,
    stdout: "/app/leased: DELETE\n/app/spec: DELETE\n",
    stderr: "This would delete 2 keys.\n",
  });
  const txn = await run("etcdctl", ["txn"], { ...options(), stdin: "\ndel /app/spec --dry-run\n\n\n" });
  expect([txn.code, await revision()]).toEqual([128, before]);
  await out(`revert /app/color --from=saved.db --rev=${blue}`);
  expect(await out("get /app/color --print-value-only")).toBe("blue\n");
});

it("a backup that is far behind catches up from a snapshot, and can restore every revision", async () => {
  // So many revisions that a watch would block the member's writes for seconds.
  const success = Array.from({ length: 5 }, (_, i) => putOp(`/filler/${i}`, "x"));
  for (let i = 0; i < 250; i++)
    await Promise.all(Array.from({ length: 100 }, () => client.call(KV.methods.txn, { success })));
  const first = (await revision()) + 1;
  for (let i = 0; i < 3_000; i++) await (i % 10 === 9 ? client.delete("/count") : client.put("/count", String(i)));
  const sent = () => metric(member, "etcd_debugging_mvcc_events_total");
  const before = await sent();
  await out("backup run repository --once");
  // The watch has given up after a small part of the 128,000 changes.
  expect((await sent()) - before).toBeLessThan(64_000);
  expect(await rangesOf(at("repository"))).toMatchObject([{ lastRevision: first + 2_999, bases: [{}] }]);
  expect(await utl(`get repository /count --rev=${first + 1_234}`)).toBe("/count\n1234\n");
  expect(await out("backup verify repository")).toMatch(/clean\n$/);
});

it("a backup saves a new base when the changes have outgrown the last one", async () => {
  for (let i = 0; i < 35; i++) await client.put("/large", randomBytes(1_000_000));
  await out("backup run repository --once");
  await out("backup run repository --once");
  const [{ bases = [] } = {}] = await rangesOf(at("repository"));
  expect(bases.slice(1).map(({ reason }) => reason)).toEqual(["the changes have outgrown the last base"]);
  await out("backup prune repository --keep-last=1");
  expect(await utl(`get repository /app/color --rev=${blue}`)).toBe("/app/color\nblue\n");
});

it("a user who may not take a snapshot gets the long history of the keys that they may read", async () => {
  for (const line of [
    ...["user add root:r", "user grant-role root root", "user add app:a", "role add app", "user grant-role app app"],
    ...[
      "role grant-permission app read /app/c --prefix",
      "role grant-permission app read /app/s --prefix",
      "auth enable",
    ],
  ]) {
    await out(line);
  }
  const { stdout, stderr } = await ctl("history --prefix /app/ --limit=0 --user=app:a");
  expect(stdout.match(/^revision \d+, \S+ \w+/gm)?.slice(-4)).toEqual([
    `revision ${blue + 1}, /app/color: DELETE`,
    `revision ${blue}, /app/color: PUT`,
    `revision ${blue - 1}, /app/color: PUT`,
    `revision ${blue - 2}, /app/spec: PUT`,
  ]);
  expect(stderr).toMatch(/^Other keys may exist[^\n]*\n$/);
  expect(await ctl("history /app/cx --user=app:a")).toMatchObject({
    code: 1,
    stderr: 'Error: "/app/cx" has not existed since the last compaction\n',
  });
  expect(await out("space /app/c --user=app:a")).toMatch(/100% +1 +\/app\/c/);
  // An export must never be a silent part of its range.
  expect(await ctl("export --prefix /app/ --user=app:a")).toMatchObject({ code: 1, stdout: "" });
});

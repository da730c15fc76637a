/** `ls`, searches, completion and `edit`. With ETCD_REAL_BIN, the cluster is etcd's. */
import fs from "node:fs";
import path from "node:path";
import { type Client, connect, putOp } from "@etcd-ts/client";
import { KV, Lease } from "@etcd-ts/client/wire";
import { afterAll, beforeAll, expect, it } from "vitest";
import { freePort, Member, must, ourBin, realBin, run, temporaryFolder } from "../harness/processes.ts";
import { hasScript, Terminal } from "../harness/terminal.ts";

const folder = temporaryFolder("browse");
const start = (name: string) =>
  Member.start({ dataDir: path.join(folder.path, name), bin: realBin ?? ourBin, flags: ["--bcrypt-cost=4"] });
let member: Member;
let client: Client;

const words = (line: string | string[]) => (typeof line === "string" ? line.split(" ") : line);
const environment = () => ({ ETCDCTL_ENDPOINTS: member.endpoint, TMPDIR: folder.path, VISUAL: "" });
const ctl = (line: string | string[], env = {}) => run("etcdctl", words(line), { env: { ...environment(), ...env } });
const out = (line: string | string[], env = {}) => must("etcdctl", words(line), { env: { ...environment(), ...env } });
const stored = async (key: string) => (await client.call(KV.methods.range, { key: Buffer.from(key) })).kvs[0];
const text = async (key: string) => Buffer.from((await stored(key))?.value ?? "absent").toString();
const drafts = () => fs.readdirSync(folder.path).filter((name) => name.startsWith("etcdctl-edit-"));
/** Completion gives up sooner than a busy machine may answer. */
const PATIENT = { ETCDCTL_COMMAND_TIMEOUT: "1m" };
const MANY = 12_000;

beforeAll(async () => {
  member = await start("data");
  client = await connect({ endpoints: [member.endpoint] });
  const keys = ["/app", "/app/", "/app/a b/c d", "/app/db/host", "/app/db/port", "/apple", "/esc\x1b\n", "a:b:c", ":x"];
  for (const key of keys) await client.put(key, `of ${key}`);
  await client.put(Buffer.from("/bin\xff/x", "latin1"), Buffer.from([0, 255]));
  await client.call(Lease.methods.leaseGrant, { id: 31n, ttl: 3600 });
  await out("put /app/leased 12345 --lease=1f");
  for (let i = 0; i < MANY; i += 100) {
    const success = Array.from({ length: 100 }, (_, j) =>
      putOp(`/many/${String(i + j).padStart(5, "0")}`, `v${i + j}`),
    );
    await client.call(KV.methods.txn, { success });
  }
  await client.put("/z/last", "");
});

afterAll(async () => {
  await client[Symbol.asyncDispose]();
  await member.kill();
  folder[Symbol.dispose]();
});

it("ls lists one level, with odd names escaped", async () => {
  expect(await out("ls")).toBe("/\n:x\na:b:c\n");
  expect(await out("ls /")).toBe("/app\n/app/\n/apple\n/bin\\xff/\n/esc\\x1b\\n\n/many/\n/z/\n");
  expect(await out("ls /app")).toBe("/app\n/app/\n/app/a b/\n/app/db/\n/app/leased\n");
  expect(await out("ls /appl")).toBe("/apple\n");
  expect(await out("ls -r /z")).toBe("/z/last\n");
  expect(await out("ls --recursive /app/")).toContain("/app/db/\n/app/db/host\n");
  expect((await ctl("ls /app/*/port")).stderr).toContain("get --match");
  expect(await out("ls a --separator=:")).toBe("a:b:\n");
  expect(await out("ls / --rev=3")).toBe("/app\n/app/\n");
  expect(new Set((await out("ls /many/")).trim().split("\n")).size).toBe(MANY);
});

it("ls draws a tree, and adds counts, sizes, revisions and leases", async () => {
  expect(await out("ls /app/ --tree -l")).toBe(
    [
      "    KEYS     SIZE    REVISION             LEASE  NAME",
      "                                                 /app/",
      "       -      8 B           3                 -  ├── .",
      "       1        -           -                 -  ├── a b/",
      "       -     15 B           4                 -  │   └── c d",
      "       2        -           -                 -  ├── db/",
      "       -     15 B           5                 -  │   ├── host",
      "       -     15 B           6                 -  │   └── port",
      "       -      5 B          12  000000000000001f  └── leased\n",
    ].join("\n"),
  );
  const { entries } = JSON.parse(await out("ls / -l -w json"));
  expect(entries).toContainEqual({ key: "/many/", folder: true, keys: MANY });
  expect(entries).toContainEqual({ key: { base64: "L2Jpbv8v" }, folder: true, keys: 1 });
});

it("etcdutl ls prints for a snapshot what etcdctl ls prints for its cluster", async () => {
  const file = path.join(folder.path, "s.db");
  await client.put("/app/gone", "");
  await out("del /app/gone");
  await out(["snapshot", "save", file]);
  for (const line of ["/app --tree -l", "/ --depth=2 -l -w json"]) {
    expect(await must("etcdutl", ["ls", file, ...words(line)])).toBe(await out(`ls ${line}`));
  }
});

it("get finds keys by a glob and by a regular expression, in all pages", async () => {
  expect(await out("get --match */db/p*")).toBe("/app/db/port\nof /app/db/port\n");
  expect(await out("get /many/ --grep ^v1?1999$ --keys-only")).toBe("/many/01999\n\n/many/11999\n\n");
  expect(await out("get --match /many/*7 --count-only -w fields")).toContain(`"Count" : ${MANY / 10}\n`);
  expect(await out("get --grep ^of --max-mod-rev=3 --min-mod-rev=3 --print-value-only")).toBe("of /app/\n");
  const { kvs, more } = JSON.parse(await out("get --match /many/*000 --limit=3 -w json"));
  expect([kvs.length, more]).toEqual([3, true]);
  expect(await ctl("get --grep a --order=DESCEND")).toMatchObject({ code: 128, stdout: "" });
  const txn = await run("etcdctl", ["txn"], { env: environment(), stdin: "\nget /app --grep=a\n\n\n" });
  expect(txn.stderr).toContain("cannot be used in a transaction");
});

it("a compacted revision and a lost connection are one sentence each", async () => {
  await out("compaction 3");
  const absent = { ETCDCTL_ENDPOINTS: `127.0.0.1:${await freePort()}`, EDITOR: "true" };
  for (const line of ["ls /", "get --grep a"]) {
    expect(await ctl(`${line} --rev=2`)).toMatchObject({
      code: 1,
      stdout: "",
      stderr: expect.stringMatching(/^Error: revision 2 has been compacted.*\n$/),
    });
  }
  for (const line of ["ls /", "get --grep a", "edit a"]) {
    const { stderr } = await ctl(`${line} --command-timeout=200ms`, absent);
    expect(stderr).toMatch(/^Error: the cluster at 127.0.0.1:\d+ is unreachable.*\n.*: connection refused\n/);
  }
});

it("a user browses what their roles may read, and learns of a missing permission before editing", async () => {
  await using guarded = await start("guarded");
  const env = { ETCDCTL_ENDPOINTS: guarded.endpoint, EDITOR: "echo started" };
  await using root = await connect({ endpoints: [guarded.endpoint] });
  for (const key of ["/a/1", "/team/app/x", "/team/app/y/z", "/team/other", "/w/1", "/z"]) await root.put(key, "v");
  const grants = ["read /team/app/ --prefix", "read /team/app/y/ --prefix", "read /z", "write /w/ --prefix"];
  for (const line of [
    ...["role add r", "user add root:p", "user add u:p", "user add none:p", "user grant-role u r"],
    ...grants.map((grant) => `role grant-permission r ${grant}`),
    "auth enable",
  ]) {
    await out(line, env);
  }
  const permitted = 'this user may read only the keys under /team/app/ and the key "/z"';
  const as = (line: string) => ctl(`${line} --user=u:p`, env);
  expect(await as("ls /")).toMatchObject({ stdout: "/team/\n/z\n", stderr: `Other keys may exist: ${permitted}.\n` });
  expect(await as("ls /team/app")).toMatchObject({ stdout: "/team/app/x\n/team/app/y/\n", stderr: "" });
  expect((await as("ls / -l -w json")).stdout).toContain('{"key":"/team/","folder":true,"keys":2}');
  expect((await as("get --grep v --keys-only")).stdout).toBe("/team/app/x\n\n/team/app/y/z\n\n/z\n\n");
  expect(await as("ls /w/")).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(`Error: permission denied: ${permitted}\n  try: another --user`),
  });
  expect((await ctl("ls / --user=none:p", env)).stderr).toContain("this user has no role that may read keys");
  expect(await as("edit /z")).toMatchObject({ stdout: "", stderr: expect.stringContaining('may not write "/z"\n') });
  expect(await out("__complete get --user=u:p /t", { ...env, ...PATIENT })).toBe("/team/\n:nospace\n");
  // Without a password, completion neither prompts nor reads one.
  expect((await run("etcdctl", words("__complete get --user=u /t"), { env, stdin: "p\n" })).stdout).toBe(":done\n");
});

it("completion reaches the folders behind a large one, and inserts nothing that unlisted keys lack", async () => {
  expect(await out("__complete get /", PATIENT)).toContain("/many/\n/z/\n:nospace\n");
  expect(await out("__complete get /many/", PATIENT)).toMatch(/^\/many\/\n\/many\/00000\n/);
});

it.skipIf(!hasScript)("bash completes keys with spaces and colons, at the endpoint of the line", async () => {
  const bash = new Terminal(["bash", "--norc", "-i"], {
    ...PATIENT,
    HISTFILE: "",
    PATH: `${ourBin}:${process.env["PATH"]}`,
    PS1: "ready> ",
    // HOME is set to the folder of the programs below.
    NODE_DISABLE_COMPILE_CACHE: "1",
  });
  await bash.answer("ready> ", "source <(etcdctl completion bash)\n");
  const get = `etcdctl get --endpoints=${member.clientUrl}`;
  await bash.answer(/ready> [\s\S]*ready> /, `${get} /app/a\\ \t\t\n`);
  await bash.answer(/of \/app\/a b\/c d\n.*ready> /, `${get} a:\t\n`);
  await bash.answer(/of a:b:c\n.*ready> /, `${get} :\t\n`);
  const setUp = `HOME=${ourBin} AT=${member.clientUrl}; alias e="etcdctl --endpoints=$AT"; complete -F _etcdctl e; echo set$?`;
  await bash.answer(/of :x\n.*ready> /, `${setUp}\n`);
  await bash.answer(/set0\n.*ready> /, "~/etcdctl get --endpoints $AT a:\t\n");
  await bash.answer(/set0\n[\s\S]*of a:b:c\n.*ready> /, "e get :\t\n");
  await bash.answer(/set0\n[\s\S]*of :x\n.*ready> /, "exit\n");
  expect(await bash.end()).toBe(0);
  expect(fs.readdirSync(ourBin)).not.toContain(".cache");
});

/** Returns an editor that runs these commands of the shell on the file `$1`. */
const editor = (script: string) => ({ EDITOR: `sh -c '${script}' editor` });
const etcdctl = path.join(ourBin, "etcdctl");

it("edit shows the difference, keeps the lease, and leaves no file", async () => {
  await out(["put", "/edit/a", '{"n":1}', "--lease=1f"]);
  const shown = await out(
    "edit /edit/a",
    editor(String.raw`ls -ld "$1" "$(dirname "$1")"; printf "{\"n\":2}\r\n" > "$1"`),
  );
  expect(shown).toMatch(/^drwx------.*\n-rw-------.*\/a\.json\n {2}- n: 1\n {2}\+ n: 2\nOK\n$/);
  expect([await text("/edit/a"), (await stored("/edit/a"))?.lease, drafts()]).toEqual(['{"n":2}', 31n, []]);
  await out("edit /edit/new", editor('echo new > "$1"'));
  await out("edit /edit/raw --raw", editor('echo new > "$1"'));
  expect([await text("/edit/new"), await text("/edit/raw")]).toEqual(["new", "new\n"]);
});

it.each([
  ["written", `${etcdctl} put /edit/c theirs`, "theirs", "was written meanwhile"],
  ["deleted", `${etcdctl} del /edit/c`, "absent", "was deleted meanwhile"],
  ["ended with its lease", `${etcdctl} lease revoke 20`, "absent", "its lease has ended"],
  ["left by a failing editor", "exit 3", "old", "ended with exit code 3"],
])("edit keeps the text for a key that was %s, and resumes with it", async (_, meanwhile, left, reason) => {
  await client.call(Lease.methods.leaseGrant, { id: 32n, ttl: 3600 }).catch(() => {});
  await out("put /edit/c old --lease=20");
  const { code, stderr } = await ctl("edit /edit/c", editor(`echo mine > "$1"; ${meanwhile}`));
  expect([code, await text("/edit/c")]).toEqual([1, left]);
  expect(stderr).toContain(reason);
  const file = /--resume (\S+)\n$/.exec(stderr)?.[1] ?? "";
  const resume = ["edit", "/edit/c", "--resume", file];
  if (left !== "old") {
    const refused = await ctl(resume, { EDITOR: "true" });
    expect(refused.stderr).toMatch(/^Someone else has changed .*\n {2}- old\n[\s\S]*does not merge/m);
    expect(await text("/edit/c")).toBe(left);
    resume.push("--yes");
  }
  const resumed = await ctl(resume, { EDITOR: "true" });
  const hasEnded = meanwhile.includes("revoke");
  expect([resumed.code, await text("/edit/c"), (await stored("/edit/c"))?.lease]).toEqual([
    0,
    "mine",
    hasEnded || left === "theirs" ? 0n : 32n,
  ]);
  expect(resumed.stderr.includes("has ended. Without a lease, the key will never expire.")).toBe(hasEnded);
  for (const name of drafts()) fs.rmSync(path.join(folder.path, name), { recursive: true });
});

it.skipIf(!hasScript)("edit asks before it writes a key whose lease has ended", async () => {
  await client.call(Lease.methods.leaseGrant, { id: 33n, ttl: 3600 });
  await client.put("/edit/leader", "", { lease: 33n });
  const { stderr } = await ctl("edit /edit/leader", editor(`echo mine > "$1"; ${etcdctl} lease revoke 21`));
  const resume = ["edit", "/edit/leader", "--resume", /--resume (\S+)\n$/.exec(stderr)?.[1] ?? ""];
  expect((await ctl(resume, { EDITOR: "true" })).stderr).toContain("to write the key without a lease, use --yes");
  const terminal = new Terminal([etcdctl, ...resume], { ...environment(), EDITOR: "true" });
  await terminal.answer("without a lease? [y/N]", "n\n");
  expect([await terminal.end(), await text("/edit/leader")]).toEqual([1, "absent"]);
  for (const name of drafts()) fs.rmSync(path.join(folder.path, name), { recursive: true });
});

it("edit --indent shows JSON on several lines, and stores it on one", async () => {
  await client.put("/edit/json", '{"a":1.0,"b":"x, y"}');
  const shown = await out("edit /edit/json --indent", editor('cat "$1"; sed -i s/1.0/2.0/ "$1"'));
  expect(shown).toContain('{\n  "a": 1.0,\n');
  expect(await text("/edit/json")).toBe('{"a":2.0,"b":"x, y"}');
});

it("edit writes nothing for an unchanged or empty file, a binary or Kubernetes value, or a read-only context", async () => {
  await client.put("/edit/d", "old");
  await client.put("/edit/binary", Buffer.from([0, 255]));
  await client.put(
    "/edit/object",
    '{"kind":"APIService","apiVersion":"apiregistration.k8s.io/v1","metadata":{"creationTimestamp":"2026-01-01T00:00:00Z","uid":"1"}}',
  );
  const config = { XDG_CONFIG_HOME: folder.path, ETCDCTL_ENDPOINTS: "" };
  await out(`context add prod --endpoints=${member.endpoint} --read-only`, config);
  const revision = async () => JSON.parse(await out("ls -w json")).revision;
  const before = await revision();
  const changing = editor('echo started; echo new > "$1"');
  expect(await ctl("edit /edit/d", editor('echo >> "$1"'))).toMatchObject({
    code: 0,
    stderr: "Nothing was changed.\n",
  });
  for (const [line, env, reason] of [
    ["/edit/d", editor(': > "$1"'), "saved empty"],
    ["/edit/d", { EDITOR: "" }, "needs a terminal"],
    ["/edit/binary", changing, "is not text"],
    ["/edit/object", changing, "kubectl edit"],
    ["/edit/d --context=prod", { ...changing, ...config }, "is read-only"],
  ] as const) {
    expect(await ctl(`edit ${line}`, env)).toMatchObject({ stdout: "", stderr: expect.stringContaining(reason) });
  }
  expect(await out("ls /edit/d --context=prod", config)).toBe("/edit/d\n");
  expect([await revision(), drafts()]).toEqual([before, []]);
});

it.skipIf(!hasScript).each([
  ["y\n", 0, "new"],
  ["\x03", 1, "old"],
])("edit asks on a terminal, and takes %j for an answer", async (answer, code, value) => {
  await client.put("/edit/t", "old");
  const terminal = new Terminal([etcdctl, "edit", "/edit/t"], { ...environment(), ...editor('echo new > "$1"') });
  await terminal.answer("[y/N] ", answer);
  expect([await terminal.end(), await text("/edit/t")]).toEqual([code, value]);
  expect(drafts()).toHaveLength(code);
});

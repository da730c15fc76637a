import { createHash } from "node:crypto";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { exitSilently, Flags } from "@etcd-ts/cli";
import { machineNames } from "@etcd-ts/client/net";
import { afterAll, expect, onTestFinished, test, vi } from "vitest";
import { makeContext } from "../connect/make-context.ts";
import { nameBelowRoot } from "../help.ts";
import { etcdctl as program } from "../program.ts";
import { runCli } from "../run.ts";
import { etcdctl, type FakeOptions, fakeIo, header } from "../testing/harness.ts";
import { applySavedContext, programWords } from "./apply.ts";
import { onlyReads } from "./guard.ts";

vi.mock("node:dns/promises", () => ({
  default: { getServers: () => [] },
  async lookup(host: string) {
    const address = { a: "192.0.2.1", "a.example": "192.0.2.1", localhost: "::1" }[host] ?? host.replace(/\.$/, "");
    return /^[\d:]/.test(address) ? [{ address }] : [];
  },
}));

const root = fs.mkdtempSync(path.join(os.tmpdir(), "contexts-"));
afterAll(() => fs.rmSync(root, { recursive: true, force: true }));

function home(content?: string | Uint8Array) {
  const folder = fs.mkdtempSync(path.join(root, "home-"));
  const file = path.join(folder, ".config", "etcdctl", "contexts.json");
  if (content !== undefined) {
    fs.mkdirSync(path.dirname(file), { recursive: true });
    fs.writeFileSync(file, content);
  }
  const run = (line: string, options: FakeOptions = {}) =>
    etcdctl(line.split(" "), { ...options, env: { HOME: folder, ...options.env } });
  return { folder, file, run };
}

/** A file of format 1, which every later release must read. */
const FORMAT_1 = `{
  "version": 1,
  "current": "prod",
  "contexts": {
    "prod": { "endpoints": ["https://a:2379", "https://b:2379"], "user": "root", "password-file": "/run/pw",
      "cacert": "/etc/ca.crt", "cert": "/etc/me.crt", "key": "/etc/me.key", "access": "protected" },
    "test": { "endpoints": ["t:2379"], "insecure-transport": false, "insecure-skip-tls-verify": true }
  }
}
`;
const LISTED = "prod *, https://a:2379,https://b:2379, root, protected\ntest, t:2379, , read-write\n";

test.each([
  ["as written", FORMAT_1],
  ["with a byte order mark and CRLF", `\ufeff${FORMAT_1.replaceAll("\n", "\r\n")}`],
  ["in UTF-16", Buffer.from(`\ufeff${FORMAT_1}`, "utf16le")],
])("a file of format 1 is read %s, and a change keeps the rest of it", async (_, content) => {
  const { run, file } = home(content);
  expect((await run("context list")).out).toBe(LISTED);
  await run("context use test");
  expect(JSON.parse(fs.readFileSync(file, "utf8"))).toEqual({ ...JSON.parse(FORMAT_1), current: "test" });
});

test.each([
  ['"access"', '"acess"', 'context "prod": "acess" is not a field of a context'],
  ['"protected"', '"readonly"', 'context "prod": "access" must be one of read-write, protected, read-only'],
  ['"root"', '"root:secret"', 'context "prod": "user" must be a name, without a password'],
  ['"/etc/ca.crt"', '"ca.crt"', 'context "prod": "cacert" must be an absolute path'],
  ['"endpoints": ["t:2379"],', "", 'context "test": "endpoints" must be a list of addresses'],
  ['"version": 1', '"version": 2', "a later release wrote it, in format 2; this one reads format 1"],
  ['"test":', '"pr\\u006fd":', 'line 7: "pr\\u006fd" occurs twice'],
  ['"protected"', '"protected", "access": "read-write"', 'line 6: "access" occurs twice'],
  ['"prod",', '"prod"', "line 4: this is not valid JSON"],
])("a file with %s changed to %s is refused and left alone", async (from, to, reason) => {
  const content = FORMAT_1.replace(from, to);
  const { run, file } = home(content);
  for (const line of ["get k", "context add other"]) {
    expect(await run(line)).toMatchObject({
      exit: 128,
      err: expect.stringContaining(`Error: ${file}: ${reason}\n`),
      calls: [],
    });
  }
  expect(fs.readFileSync(file, "utf8")).toBe(content);
  expect(fs.readdirSync(path.dirname(file))).toEqual(["contexts.json"]);
  const answers = { Put: () => ({ header: header(1) }) };
  expect(await run("--context= put k v", { answers })).toMatchObject({ exit: 0, out: "OK\n" });
});

test("add saves flags and variables, but no password, and chooses no context", async () => {
  const { run, file } = home();
  const { err } = await run("context add a --user=root:secret", { env: { ETCDCTL_ENDPOINTS: "x:1,y:2" } });
  expect(err).toMatch(/^Warning: no password or token is saved/);
  const contexts = { a: { endpoints: ["x:1", "y:2"], user: "root" } };
  expect(JSON.parse(fs.readFileSync(file, "utf8"))).toEqual({ version: 1, contexts });
  expect(fs.statSync(file).mode & 0o777).toBe(0o600);
});

test.each([
  ["context add prod", "the context prod exists; add --replace"],
  ["context add prod --replace --read-only", "--replace keeps only the guard"],
  ["context add a/b", "a name has up to 63"],
  ["context add a --cacert=/absent.crt", "open /absent.crt: no such file or directory"],
  ["context add a --from=k3s --cert-dir=/absent", "/absent/"],
  ["context add a --from=toString", "--from takes kubeadm, k3s, rke2"],
  ["context add a --endpoints=https://root:secret@a:2379", "an endpoint holds a password"],
  ["context add a --endpoints=a:1,htps://b:2379", "htps://b:2379 is not an endpoint"],
  ["context add a --endpoints=https//a:2379", "is not an endpoint"],
  ["context add a --endpoints=a:237900", "is not an endpoint"],
  ["context add a --endpoints=a:2379;b:2379", "is not an endpoint"],
  ["context add a --read-only --protected", "choose either"],
  ["context use prdo", 'no context is named "prdo"; there are: prod, test'],
  ["context remove constructor", "no context is named"],
  ["--context=prdo get k", 'no context is named "prdo"'],
])("%s is refused", async (line, reason) => {
  const { run, file } = home(FORMAT_1);
  expect(await run(line)).toMatchObject({ exit: 128, err: expect.stringContaining(reason) });
  expect(fs.readFileSync(file, "utf8")).toBe(FORMAT_1);
});

test("context add accepts every spelling of an endpoint", async () => {
  const endpoints = ":1,HTTPS://a,https://[::1]:1/,[fe80::1%eth0]:1,dns:///a_b.c:1,unix:///run/etcd.sock";
  expect(await home(FORMAT_1).run(`context add a --endpoints=${endpoints}`)).toMatchObject({ exit: 0 });
});

test("removing the current context leaves none in use", async () => {
  const { run } = home(FORMAT_1);
  expect((await run("context remove prod")).out).toBe("Context prod removed; using no context\n");
  expect((await run("context list")).out).toBe("test, t:2379, , read-write\n");
});

test("a linked file stays a link, and XDG_CONFIG_HOME takes precedence", async () => {
  const [{ file }, other] = [home(FORMAT_1), home()];
  const link = path.join(other.folder, "etcdctl", "contexts.json");
  fs.mkdirSync(path.dirname(link));
  fs.symlinkSync(file, link);
  await other.run("context use test", { env: { XDG_CONFIG_HOME: other.folder } });
  expect(fs.lstatSync(link).isSymbolicLink()).toBe(true);
  expect(JSON.parse(fs.readFileSync(file, "utf8")).current).toBe("test");
});

test("a question names the context and the endpoints in use", async () => {
  const answers = { Range: () => ({ header: header(1), count: 2 }) };
  const ask = async (flags: string, env = {}) =>
    (await home(FORMAT_1).run(`del --prefix k ${flags}`, { answers, env, isTerminal: true, stdin: "n\n" })).err;
  expect(await ask("--context=test")).toMatch(/^test \(t:2379\): Delete 2 keys/);
  expect(await ask("--endpoints=u:1", { ETCDCTL_CONTEXT: "test" })).toMatch(/^test \(u:1\): Delete/);
  expect(await ask("--context=")).toMatch(/^Delete 2 keys/);
});

test("--context and --confirm take precedence over their variables", async () => {
  const options = {
    answers: { Put: () => ({ header: header(1) }) },
    env: { ETCDCTL_CONTEXT: "absent", ETCDCTL_CONFIRM: "absent" },
  };
  for (const flags of ["--context=test --confirm=test", "--context= --confirm="]) {
    expect(await home(FORMAT_1).run(`put k v ${flags}`, options)).toMatchObject({ exit: 0, out: "OK\n", err: "" });
  }
});

test("a command for pasting keeps the choice of no context", () => {
  const flags = new Flags(program());
  const context = { flags, savedContext: () => undefined };
  expect(programWords(context)).toEqual(["etcdctl", "--endpoints=127.0.0.1:2379"]);
  flags.setFromEnvironment("context", "");
  expect(programWords(context)).toEqual(["etcdctl", "--context=", "--endpoints=127.0.0.1:2379"]);
});

/** Runs `endpoint status` in a shell whose current context `prod` has a login. DNS names 192.0.2.1. */
async function statusWith(line: string, env: Record<string, string> = {}, own = "https://192.0.2.8:2379") {
  const records = vi
    .spyOn(machineNames, "resolveSrv")
    .mockResolvedValue([{ name: "192.0.2.1", port: 2379, priority: 0, weight: 0 }]);
  onTestFinished(() => records.mockRestore());
  const contexts = { prod: { endpoints: [own], user: "root", "password-file": "/run/pw" } };
  const { folder } = home(JSON.stringify({ version: 1, current: "prod", contexts }));
  const words = `${line} endpoint status`.trim().split(" ");
  const io = fakeIo(words, { env: { HOME: folder, ...env } }, [], [], []);
  let result = {};
  const exit = await runCli(io, (command, flags, given, trace) => {
    const context = makeContext(command, flags, given, trace);
    const connect = async (): Promise<never> => {
      const [endpoint] = await context.endpoints();
      const hasLogin = flags.string("user") !== "" || flags.string("password-file") !== "";
      result = { endpoint, hasLogin, pasted: programWords(context).slice(1).join(" ") };
      throw exitSilently(0);
    };
    return { ...context, connect };
  });
  return { exit, ...result } as { exit: number; endpoint?: string; hasLogin?: boolean; pasted?: string };
}

const SRV = { ETCDCTL_DISCOVERY_SRV: "example.test" };
const OTHER = "https://192.0.2.9:2379";

test.each([
  [`--context= --endpoints=${OTHER}`, { endpoint: OTHER }],
  [`--endpoints=${OTHER}`, { endpoint: OTHER, hasLogin: false }],
  ["--context=prod", { endpoint: "https://192.0.2.8:2379", hasLogin: true }],
  ["--context=", { endpoint: "https://192.0.2.1.:2379", hasLogin: false }],
  ["", { exit: 1 }],
])("ETCDCTL_DISCOVERY_SRV does not overrule a context or the command line %j", async (line, outcome) => {
  expect(await statusWith(line, SRV)).toMatchObject(outcome);
});

test("a context that DNS confirms keeps to its own endpoints", async () => {
  const own = "https://192.0.2.1:2379";
  expect(await statusWith("", SRV, own)).toMatchObject({ endpoint: own, hasLogin: true });
});

test.each([
  ["", {}, true],
  ["--endpoints=https://192.0.2.8:2379/", {}, true],
  ["--context=prod", { ETCDCTL_ENDPOINTS: "https://192.0.2.8:2379" }, true],
  [`--context=prod --endpoints=${OTHER}`, {}, true],
  [`--endpoints=${OTHER}`, {}, false],
  [`--endpoints=${OTHER}`, { ETCDCTL_CONTEXT: "prod" }, false],
  [`--endpoints=https://192.0.2.8:2379,${OTHER}`, {}, false],
  ["--endpoints=http://192.0.2.8:2379", {}, false],
  ["--endpoints=192.0.2.8:2379", {}, false],
  ["--discovery-srv=example.test", {}, false],
  ["", { ETCDCTL_ENDPOINTS: OTHER }, false],
])("with %j and %j, a command and its printed form send the context's login: %s", async (line, env, hasLogin) => {
  const first = await statusWith(line, env);
  expect(first).toMatchObject({ exit: 0, hasLogin });
  expect(await statusWith(first.pasted ?? "", env)).toMatchObject({ endpoint: first.endpoint, hasLogin });
});

test("a context that lists 127.0.0.1 sends its login to localhost at that port only", async () => {
  const at = (port: number) => statusWith(`--endpoints=localhost:${port}`, {}, "127.0.0.1:2379");
  expect([await at(2379), await at(2380)]).toMatchObject([{ hasLogin: true }, { hasLogin: false }]);
});

test.each([
  [undefined, true],
  ["https://t:2379", true],
  [OTHER, false],
  [`t:2379,${OTHER}`, false],
])("with the endpoints %s, a context and its printed commands skip the verification: %s", (endpoints, skips) => {
  const flags = new Flags(program());
  if (endpoints) flags.setFromEnvironment("endpoints", endpoints);
  const { folder } = home(FORMAT_1.replace('"prod",', '"test",'));
  const active = applySavedContext(flags, fakeIo([], { env: { HOME: folder } }, [], [], []), () => undefined);
  const words = programWords({ flags, savedContext: () => active });
  expect(flags.bool("insecure-skip-tls-verify")).toBe(skips);
  expect(words.includes("--insecure-skip-tls-verify=true")).toBe(skips);
});

test.each([
  ["--context=test", {}],
  ["--context=test --confirm=test", {}],
  ["--confirm=test", {}],
  ["--hex", { ETCDCTL_CONTEXT: "test" }],
])("a context that is named by %s %j refuses other endpoints in a variable", async (flags, variables) => {
  const { run } = home(FORMAT_1.replace('"prod",', '"test",'));
  const options = { env: { ETCDCTL_ENDPOINTS: "v:1", ...variables }, answers: { DeleteRange: () => ({ deleted: 1 }) } };
  const refused = await run(`del k ${flags}`, options);
  expect(refused).toMatchObject({ exit: 128, calls: [], err: expect.stringContaining("unset ETCDCTL_ENDPOINTS") });

  const [, advised] = /add (.*) if those/.exec(refused.err) ?? [];
  expect(await run(`del k ${flags} ${advised}`, options)).toMatchObject({ exit: 0, out: "1\n" });
});

test.each([
  ["", "protected"],
  [" --read-only=false", "protected"],
  [" --read-only", "read-only"],
  [" --protected=false", "read-write"],
])("a protected context that is replaced with %j is %s", async (flags, access) => {
  const { run } = home(FORMAT_1);
  await run(`context add prod --replace --endpoints=a:1${flags}`);
  expect((await run("context list")).out).toContain(`prod *, a:1, , ${access}\n`);
});

test("list warns if the current context is not in the file", async () => {
  const { err } = await home(FORMAT_1.replace('"prod",', '"Prod",')).run("context list");
  expect(err).toBe('Warning: the chosen context "Prod" does not exist\n');
});

test.each(["add", "passwd"])("user %s passes the guard first, and names the cluster in its prompt", async (verb) => {
  const { run } = home(FORMAT_1);
  expect(await run(`user ${verb} u`)).toMatchObject({ exit: 1, out: "", err: expect.stringContaining("is protected") });
  const { out } = await run(`user ${verb} u --context=test`);
  expect(out).toBe("New password of u on test (t:2379): \n");
});

test("make-mirror obeys the context that lists its destination", async () => {
  const answers = { Range: () => Promise.reject(new Error("the copy has begun")) };
  const mirror = async (line: string, content = FORMAT_1) =>
    (await home(content).run(`make-mirror ${line}`, { answers })).err;
  expect(await mirror("--context=test b:2379")).toContain("the context prod (b:2379) is protected; add --confirm=prod");
  expect(await mirror("https://a:2379", FORMAT_1.replace("protected", "read-only"))).toContain("is read-only");
  for (const line of ["--context=test --confirm=prod b:2379", "t:2379", "other:2379", "--context= b:2379"]) {
    expect(await mirror(line), line).toContain("the copy has begun");
  }
});

test("make-mirror obeys the guard of its destination when no context is current", async () => {
  const { run } = home(FORMAT_1);
  await run("context use --none");
  const answers = {
    Range: () => Promise.reject(new Error("the copy has begun")),
    MemberList: () => ({ members: [{ clientUrls: ["https://a:2379"] }] }),
  };
  for (const destination of ["b:2379", "c:2379"]) {
    expect((await run(`make-mirror ${destination}`, { answers })).err).toContain("is protected; add --confirm=prod");
    expect((await run(`make-mirror ${destination} --confirm=prod`, { answers })).err).toContain("the copy has begun");
  }
});

test.each(["", "--protected"])("the advice of another context's guard works when pasted: %j", async (access) => {
  const { run } = home(FORMAT_1);
  await run(`context add dev --endpoints=d:2379 ${access}`.trim());
  const options = {
    stdin: "\nput k v\n\n\n",
    answers: { Txn: () => ({ header: header(1), succeeded: true, responses: [] }) },
  };
  const line = "txn --context=dev --endpoints=b:2379";
  const [advice] = /--confirm=\w+/.exec((await run(line, options)).err) ?? [];
  expect(advice).toBe("--confirm=prod");
  expect(await run(`${line} ${advice}`, options)).toMatchObject({ exit: 0, out: "SUCCESS\n" });
  expect(await run(`${line} --confirm=dev`, options)).toMatchObject({ exit: 128, calls: [] });
});

test("behind a dangling link, a command that only reads warns and goes on", async () => {
  const { run, folder } = home();
  fs.symlinkSync("/unmounted", path.join(folder, ".config"));
  const answers = { Range: () => ({ header: header(1), kvs: [] }) };
  expect(await run("get k", { answers })).toMatchObject({
    exit: 0,
    err: expect.stringMatching(/^Warning: .*unmounted/),
  });
  expect(await run("get k --context=prod", { answers })).toMatchObject({ exit: 128, calls: [] });
  expect(await run("txn", { stdin: "\nput k v\n\n\n" })).toMatchObject({ exit: 128, calls: [] });
});

test("make-mirror recognises a guarded cluster by an alias, a local address or another member", async () => {
  const content = FORMAT_1.replace("https://b:2379", "127.0.0.1:2379");
  const mirror = async (destination: string, ...clientUrls: string[]) => {
    const answers = {
      Range: () => Promise.reject(new Error("the copy has begun")),
      MemberList: () => ({ members: [{ clientUrls }] }),
    };
    return (await home(content).run(`make-mirror --context=test ${destination}`, { answers })).err;
  };
  for (const destination of ["a.example:2379", "192.0.2.1:2379", "localhost:2379", "0.0.0.0:2379", "[::1]:2379"]) {
    expect(await mirror(destination), destination).toContain("is protected");
  }
  expect(await mirror("c:2379", "https://c:2379", "https://a:2379")).toContain("is protected");
  expect(await mirror("127.0.0.2:2379")).toContain("the copy has begun");
  // That is the destination's own machine.
  expect(await mirror("c:2379", "http://localhost:2379")).toContain("the copy has begun");
});

test.each(["contexts.json", "."])("a dangling link at %s is refused", async (name) => {
  const { run, file } = home(FORMAT_1);
  const link = path.join(path.dirname(file), name);
  fs.rmSync(link, { recursive: true });
  fs.symlinkSync("/moved", link);
  for (const line of ["put k v", "context add other"]) {
    const err = expect.stringContaining("is a link to /moved, which cannot be found");
    expect(await run(line)).toMatchObject({ exit: 128, err, calls: [] });
  }
});

test("context add warns of an endpoint without a port", async () => {
  expect((await home().run("context add a --endpoints=127.0.0.1")).err).toContain("127.0.0.1 has no port");
});

test.each(["context switch test", "context test", "backup save repository", "backup ./repository"])(
  "%s is an error, unlike an unknown subcommand of etcd's own groups",
  async (line) => {
    const err = expect.stringMatching(/^Error: etcdctl \w+ has no command "\S+"; it has \w+, /);
    expect(await home().run(line)).toMatchObject({ exit: 1, out: "", err });
    expect(await home().run(line.replace(/^\w+/, "member"))).toMatchObject({ exit: 0 });
  },
);

test("snapshot save chooses a healthy follower among the endpoints of a context or a flag", async () => {
  const endpoints = ["down:1", "learner:1", "leader:1", "follower:1"];
  const { run, folder } = home(JSON.stringify({ version: 1, current: "c", contexts: { c: { endpoints } } }));
  const Status = (_: unknown, { endpoint = "follower:1" }) => {
    if (endpoint === "down:1") throw new Error("connection refused");
    const memberId = BigInt(endpoints.indexOf(endpoint));
    return { header: { ...header(2), memberId }, leader: 2n, isLearner: endpoint === "learner:1" };
  };
  const pages = Buffer.alloc(512);
  const stream = () => [{ blob: Buffer.concat([pages, createHash("sha256").update(pages).digest()]) }];
  const save = (flags: string, Range = () => ({ header: header(1) })) =>
    run(`snapshot save ${path.join(folder, "s.db")}${flags}`, { answers: { Status, Range }, stream });
  for (const flags of ["", ` --endpoints=${endpoints}`]) {
    const { exit, err, calls } = await save(flags);
    expect([exit, err]).toEqual([0, ""]);
    expect(calls).toContainEqual(expect.objectContaining({ method: "Range", endpoint: "follower:1" }));
    fs.rmSync(path.join(folder, "s.db"));
  }
  const noLeader = () => {
    throw new Error("no leader");
  };
  expect(await save("", noLeader)).toMatchObject({ exit: 5, err: expect.stringContaining("no member can give") });
});

test("completion offers the names", async () => {
  const { run } = home(FORMAT_1);
  for (const line of ["__complete context use ", "__complete get --context ", "__complete put --confirm "]) {
    expect((await run(line)).out).toMatch(/^prod\t.*\ntest\tt:2379\n/);
  }
});

test("the commands that count as changes are these", () => {
  const changes = program().leaves.filter((leaf) => !onlyReads(leaf, new Flags(leaf)));
  const local = /^(help|options|version|completion|context|snapshot|backup)/;
  expect(
    changes
      .map(nameBelowRoot)
      .filter((name) => !local.test(name))
      .sort()
      .join(", "),
  ).toBe(
    "alarm disarm, auth disable, auth enable, check datascale, check perf, cluster defrag, cluster join, cluster recover, " +
      "cluster restart, cluster restore, cluster unblock, compaction, defrag, del, downgrade cancel, " +
      "downgrade enable, edit, elect, import, lease grant, lease keep-alive, lease revoke, lock, member add, member promote, " +
      "member remove, member replace, member update, move-leader, put, revert, role add, role delete, " +
      "role grant-permission, role revoke-permission, space recover, user add, user delete, user grant-role, " +
      "user passwd, user revoke-role",
  );
});

test.each([
  ["a damaged contexts file", "{", "context add a --endpoints=a:1", false],
  ["an unknown context", undefined, "context use a", false],
  ["a missing certificate", undefined, "context add a --endpoints=a:1 --cacert=/missing/ca.crt", false],
  ["a missing password file", undefined, "context add a --endpoints=a:1 --user=u --password-file=/missing/pw", false],
  ["a missing argument", undefined, "context add --endpoints=a:1", true],
])("the usage line follows only a mistake in the command line: %s", async (_, content, line, hasUsage) => {
  const { exit, err } = await home(content).run(line);
  expect([exit, err.includes("\nUsage: ")]).toEqual([128, hasUsage]);
});

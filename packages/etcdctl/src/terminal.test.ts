// Tests of additions to etcdctl 3.5 for terminals, and for programs that request JSON errors.
import net from "node:net";
import tls from "node:tls";
import { EtcdError } from "@etcd-ts/client/wire";
import { noColors, terminalHelp, terminalOptions } from "@etcd-ts/cli";
import { expect, test } from "vitest";
import { makeAuthority } from "../../client/src/testing/certificates.ts";
import { diagnose, quorumText } from "./failure/diagnose.ts";
import { etcdctl as program } from "./program.ts";
import { etcdctl, etcdError, header, kv, rpcError } from "./testing/harness.ts";

const fail = (error: Error) => ({
  Range: () => {
    throw error;
  },
});

test("--errors=json prints errors as one JSON object and keeps the exit codes", async () => {
  const error = Object.assign(etcdError("etcdserver: permission denied"), { code: 7 });
  const { err, out, exit } = await etcdctl(["get", "k", "--errors=json"], { answers: fail(error) });
  expect({ out, exit }).toEqual({ out: "", exit: 1 });
  expect(JSON.parse(err)).toEqual({
    code: "PermissionDenied",
    message: "etcdserver: permission denied",
    step: "call",
    exitCode: 1,
  });
});

test.each([
  [["put", "--errors", "json"], "BadArgs", 128],
  [["get", "k", "-w", "bogus", "--errors=json"], "BadFeature", 4],
  [["get", "--nosuch", "--errors=json"], "Error", 1],
  [["nosuch", "--errors=json"], "Error", 1],
])("%j with --errors=json prints one JSON line", async (words, code, exitCode) => {
  const { err, out, exit } = await etcdctl(words);
  expect({ out, exit }).toEqual({ out: "", exit: exitCode });
  expect(err.trimEnd().split("\n")).toHaveLength(1);
  expect(JSON.parse(err)).toMatchObject({ code, exitCode });
});

test("ETCDCTL_ERRORS=json has the same effect as --errors=json", async () => {
  const { err } = await etcdctl(["get"], { env: { ETCDCTL_ERRORS: "json" } });
  expect(JSON.parse(err)).toMatchObject({ code: "BadArgs" });
});

const deletion = {
  DeleteRange: () => ({ header: header(3), deleted: 2 }),
  Range: () => ({ header: header(2), count: 2 }),
};

test("del asks for confirmation of a range on a terminal, with the number of keys", async () => {
  const ask = async (stdin: string, ...words: string[]) =>
    etcdctl(["del", "--prefix", "k", ...words], { answers: deletion, isTerminal: true, stdin, env: { NO_COLOR: "1" } });
  expect(await ask("y\n")).toMatchObject({ exit: 0, out: "2\n", err: "Delete 2 keys under k? [y/N] " });
  const kept = await ask("\n");
  expect(kept).toMatchObject({ exit: 1, out: "", err: "Delete 2 keys under k? [y/N] Nothing was deleted.\n" });
  expect(kept.calls.map(({ method }) => method)).toEqual(["Range"]);
  expect(await ask("", "--yes")).toMatchObject({ exit: 0, out: "2\n", err: "" });
});

test.each([
  [["/config/", "--prefix"], "under /config/"],
  [["", "--prefix"], "in the whole cluster"],
  [["k", "--from-key"], "from k on"],
  [["a", "c", "--range"], "from a up to, but not including, c"],
])("del %j names the range in its question", async (words, range) => {
  const { err } = await etcdctl(["del", ...words], { answers: deletion, isTerminal: true, stdin: "n\n" });
  expect(err).toBe(`Delete 2 keys ${range}? [y/N] Nothing was deleted.\n`);
});

test("del does not ask for confirmation without a terminal", async () => {
  const { out, err, calls } = await etcdctl(["del", "--prefix", "k"], { answers: deletion });
  expect({ out, err }).toEqual({ out: "2\n", err: "" });
  expect(calls).toHaveLength(1);
});

test("on a terminal, the error for a flag that conflicts with a variable names both", async () => {
  const env = { ETCDCTL_ENDPOINTS: "a:1", NO_COLOR: "1" };
  const person = await etcdctl(["get", "k", "--endpoints=b:1"], { isTerminal: true, env });
  expect(person).toMatchObject({
    exit: 1,
    err: "Error: both --endpoints and ETCDCTL_ENDPOINTS are set: omit --endpoints, or `unset ETCDCTL_ENDPOINTS`\n",
  });
  const pipe = await etcdctl(["get", "k", "--endpoints=b:1"], { env });
  expect(pipe.exit).toBe(1);
  expect(JSON.parse(pipe.err)).toMatchObject({ level: "fatal", "environment-variable": "ETCDCTL_ENDPOINTS" });
});

test("an unknown variable is reported in one line on a terminal", async () => {
  const options = {
    answers: { Range: () => ({ header: header(2), kvs: [kv("k", "v")] }) },
    env: { ETCDCTL_ENDPOINT: "a:1", ETCDCTL_X: "1" },
  };
  expect((await etcdctl(["get", "k"], { ...options, isTerminal: true })).err).toBe(
    "Warning: ETCDCTL_ENDPOINT has no effect; did you mean ETCDCTL_ENDPOINTS?\nWarning: ETCDCTL_X has no effect\n",
  );
});

test("help on a terminal fits 80 columns and lists the commands in groups", async () => {
  const person = { isTerminal: true, columns: 80, env: { NO_COLOR: "1" } };
  const { out } = await etcdctl(["help"], person);
  expect(out).toMatch(/^Keys\n {2}get +Get a key/m);
  expect(/^Other\n.*?\n\n/ms.exec(out)?.[0].match(/(?<=^ {2})\S+/gm)).toEqual([
    "completion",
    "help",
    "options",
    "version",
  ]);
  const options = { columns: 80, colors: noColors, groups: [] };
  for (const command of [program(), ...program().leaves]) {
    const text = terminalHelp(command, options) + terminalOptions(program(), options);
    expect(text.split("\n").filter((line) => line.length > 80)).toEqual([]);
  }
});

test("a mistyped subcommand or flag gets a suggestion on a terminal", async () => {
  const person = { isTerminal: true, env: { TERM: "dumb" } };
  expect((await etcdctl(["lease", "grnt"], person)).err).toBe(
    'etcdctl lease has no command "grnt"\nDid you mean grant?\n',
  );
  expect((await etcdctl(["lease", "grnt"])).err).toBe("");
  expect(await etcdctl(["get", "--prefx"], person)).toMatchObject({
    exit: 1,
    out: "",
    err: "Error: unknown flag: --prefx\nDid you mean --prefix?\n",
  });
  expect((await etcdctl(["get"], person)).err).toMatch(/\nUsage: etcdctl get \[options\] <key> \[range_end\]\n$/);
});

test.each([
  ["save", "snapshot save"],
  ["set", "put"],
  ["size", "space"],
  ["du", "space"],
  ["health", "endpoint health"],
  ["cluster-health", "endpoint health"],
  ["promot", "member promote"],
  ["status", "auth status or backup status or endpoint status or snapshot status"],
  ["delete", "del or role delete or user delete"],
  ["defragment", "defrag"],
  ["--version", "etcdctl version"],
])("etcdctl %s suggests %s on a terminal", async (word, meant) => {
  const { exit, err } = await etcdctl([word], { isTerminal: true, env: { TERM: "dumb" } });
  expect([exit, err.split("\n")[1]]).toEqual([1, `Did you mean ${meant}?`]);
});

test("colours are used only on terminals unless --color is set", async () => {
  const answers = { Range: () => ({ header: header(2), kvs: [kv("k", "v")], count: 1 }) };
  const colored = "\x1b[36mk\x1b[39m\nv\n";
  const get = async (options: { isTerminal?: boolean; env?: Record<string, string> }, ...words: string[]) =>
    (await etcdctl(["get", "k", ...words], { answers, ...options })).out;
  expect(await get({})).toBe("k\nv\n");
  expect(await get({ isTerminal: true })).toBe(colored);
  expect(await get({ isTerminal: true, env: { NO_COLOR: "1" } })).toBe("k\nv\n");
  expect(await get({ isTerminal: true, env: { TERM: "dumb" } })).toBe("k\nv\n");
  expect(await get({ isTerminal: true }, "--color=never")).toBe("k\nv\n");
  expect(await get({}, "--color=always")).toBe(colored);
});

test("member list -w table fits the terminal, and is unchanged without one", async () => {
  const members = [1n, 2n].map((id) => {
    return { id, name: `m${id}`, peerUrls: ["http://127.0.0.1:2380"], clientUrls: ["http://127.0.0.1:2379"] };
  });
  const answers = { MemberList: () => ({ header: header(0), members }) };
  const words = ["member", "list", "-w", "table"];
  const person = { answers, isTerminal: true, env: { NO_COLOR: "1" } };
  expect((await etcdctl(words, { ...person, columns: 80 })).out).toBe(
    [1, 2]
      .map(
        (id) => `ID            ${id}
STATUS        started
NAME          m${id}
PEER ADDRS    http://127.0.0.1:2380
CLIENT ADDRS  http://127.0.0.1:2379
IS LEARNER    false
`,
      )
      .join("\n"),
  );
  const piped = (await etcdctl(words, { answers })).out;
  expect(piped.startsWith("+----+")).toBe(true);
  expect((await etcdctl(words, { ...person, columns: 120 })).out).toBe(piped);
});

test("healthy is green and unhealthy is red", async () => {
  const answers = {
    Range: (_: unknown) => ({ header: header(2) }),
    Alarm: () => ({ header: header(2), alarms: [] }),
  };
  const check = (options: object, ...words: string[]) => etcdctl(["endpoint", "health", ...words], options);
  expect((await check({ answers, isTerminal: true })).out).toContain("\x1b[32m127.0.0.1:2379 is healthy: ");
  const unhealthy = { answers: fail(new Error("out of order")), isTerminal: true };
  expect((await check(unhealthy)).err).toContain("\x1b[31m127.0.0.1:2379 is unhealthy: ");
  expect((await check({ ...unhealthy, isTerminal: false })).err).toContain(" is unhealthy: ");
  expect((await check(unhealthy, "-w", "table")).out).toContain("\x1b[31mfalse\x1b[39m");
  expect((await check({ ...unhealthy, env: { TERM: "dumb" } })).err).toContain(" is unhealthy: ");
});

test("get reports on a terminal that there are no keys", async () => {
  const options = { answers: { Range: () => ({ header: header(2) }) } };
  expect(await etcdctl(["get", "k"], { ...options, isTerminal: true })).toMatchObject({
    out: "",
    err: "No keys found.\n",
  });
  expect(await etcdctl(["get", "k"], options)).toMatchObject({ out: "", err: "" });
});

test.each([
  ["get /config/", true],
  ["get /config/*", true],
  ["get /config/ --prefix", false],
  ["role grant-permission app readwrite /config/*", true],
  ["role grant-permission app readwrite /config/ --prefix", false],
])("%s names --prefix on a terminal: %s", async (line, isNamed) => {
  const answers = { Range: () => ({ header: header(2) }), RoleGrantPermission: () => ({ header: header(2) }) };
  expect((await etcdctl(line.split(" "), { answers, isTerminal: true })).err.includes("--prefix")).toBe(isNamed);
  expect(await etcdctl(line.split(" "), { answers })).toMatchObject({ err: "", exit: 0 });
});

test("put and txn prompt for their input only on a terminal", async () => {
  const answers = { Put: () => ({ header: header(2) }), Txn: () => ({ header: header(2), succeeded: true }) };
  const err = async (stdin: string, isTerminal: boolean, ...words: string[]) =>
    (await etcdctl(words, { answers, stdin, isTerminal })).err;
  expect(await err("v", true, "put", "k")).toBe("Type the value, then Ctrl-D:\n");
  expect(await err("\n\n\n", true, "txn")).toMatch(/^compares:\nsuccess requests /);
  expect([await err("v", false, "put", "k"), await err("\n\n\n", false, "txn")]).toEqual(["", ""]);
});

test.each([
  [["auth", "enable"], "RootUserNotExist", "etcdctl --endpoints=127.0.0.1:2379 user add root"],
  [["get", "k", "--user=root:"], "UserEmpty", "a password for --user; it was empty, so there was no login"],
  [["get", "k"], "UserEmpty", "--user NAME, because the cluster requires authentication"],
] as const)("%j: on a terminal, the error %s is followed by advice", async ([...words], kind, advice) => {
  const error = new EtcdError(kind);
  const answer = () => {
    throw error;
  };
  const options = { answers: { AuthEnable: answer, Range: answer }, env: { NO_COLOR: "1" } };
  const text = `Error: ${error.message}\n`;
  expect((await etcdctl(words, { ...options, isTerminal: true })).err).toBe(`${text}  try: ${advice}\n`);
  expect((await etcdctl(words, options)).err).toBe(text);
});

test("quorumText() counts the members that answer", () => {
  const voters = (...answers: boolean[]) => answers.map((each, i) => ({ name: `m${i + 1}`, answers: each }));
  expect(quorumText(voters(true, false, false))).toEqual({
    problem: "1 of 3 members answers",
    advice: "start m2 or m3: 2 members are needed",
  });
  expect(quorumText(voters(true, true, false)).problem).toBe("although 2 of 3 members answer");
});

test("version also prints the version of etcd-ts on a terminal", async () => {
  const { out, err } = await etcdctl(["version"], { isTerminal: true });
  expect(out).toBe("etcdctl version: 3.5.36\nAPI version: 3.5\n");
  expect(err).toMatch(/^\(etcd-ts .*, Node .*\)\n$/);
});

const complete = async (words: string[], answers = {}) => (await etcdctl(["__complete", ...words], { answers })).out;

test("completion offers commands, flags and their values", async () => {
  expect(await complete(["le"])).toMatch(/^lease\t.*\n:done\n$/);
  expect(await complete(["lease", "g"])).toMatch(/^grant\t/);
  expect(await complete(["get", "--pri"])).toMatch(/^--print-value-only\t.*\n:done\n$/);
  expect(await complete(["get", "-w", "j"])).toBe("json\njsonl\n:done\n");
  expect(await complete(["get", "--order=D"])).toBe("--order=DESCEND\n:done\n");
  expect((await etcdctl(["__completeNoDesc", "ver"])).out).toBe("version\n:done\n");
});

test("completion requests keys, users, roles, leases, members and endpoints from the cluster", async () => {
  const answers = {
    Range: () => ({ header: header(1), kvs: ["a/1", "a/2", "ab"].map((key) => kv(key, "")), count: 3 }),
    UserList: () => ({ header: header(1), users: ["alice", "bob"] }),
    RoleList: () => ({ header: header(1), roles: ["reader"] }),
    LeaseLeases: () => ({ header: header(1), leases: [{ id: 31n }] }),
    MemberList: () => ({
      header: header(0),
      members: [{ id: 31n, name: "m", peerUrls: [], clientUrls: ["http://a:2379"], isLearner: false }],
    }),
  };
  expect(await complete(["get", "a"], answers)).toBe("a/\nab\n:nospace\n");
  expect(await complete(["user", "get", "a"], answers)).toBe("alice\n:done\n");
  expect(await complete(["user", "grant-role", "alice", ""], answers)).toBe("reader\n:done\n");
  expect(await complete(["lease", "revoke", ""], answers)).toBe("000000000000001f\n:done\n");
  expect(await complete(["member", "remove", ""], answers)).toBe("1f\tm\n:done\n");
  expect(await complete(["get", "--endpoints", ""], answers)).toBe("http://a:2379\tm\n:nospace\n");
  expect(await complete(["role", "grant-permission", "reader", "re"], answers)).toBe("read\nreadwrite\n:done\n");
});

test("completion offers no candidates if the cluster is unreachable", async () => {
  const { out, err, exit } = await etcdctl(["__complete", "get", "a"], { answers: fail(rpcError(14, "gone")) });
  expect({ out, err, exit }).toEqual({ out: ":done\n", err: "", exit: 0 });
});

const listening = async (onConnection: (socket: net.Socket) => void): Promise<net.Server & AsyncDisposable> => {
  const sockets = new Set<net.Socket>();
  const server = net.createServer((socket) => {
    sockets.add(socket);
    socket.on("error", () => {});
    onConnection(socket);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return Object.assign(server, {
    async [Symbol.asyncDispose]() {
      for (const socket of sockets) socket.destroy();
      await new Promise((resolve) => server.close(resolve));
    },
  });
};

const portOf = (server: net.Server): number => (server.address() as net.AddressInfo).port;

test("diagnose() returns the step that fails", async () => {
  const explainQuorum = () => Promise.resolve({ problem: "1 of 3 members answers", advice: "start b or c" });
  const options = { tls: undefined, hasLeader: () => Promise.resolve(true), explainQuorum };
  expect(await diagnose("no-such-host.invalid:2379", options)).toMatchObject({ step: "dns" });
  let free: number;
  {
    await using gone = await listening(() => {});
    free = portOf(gone);
  }
  expect(await diagnose(`127.0.0.1:${free}`, options)).toMatchObject({ step: "tcp", problem: "connection refused" });
  expect(await diagnose("unix:///no/such.sock", options)).toMatchObject({ step: "tcp", problem: "no such socket" });
  await using silent = await listening((socket) => socket.write(Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0])));
  const endpoint = `127.0.0.1:${portOf(silent)}`;
  expect(await diagnose(endpoint, options)).toBeUndefined();
  expect(await diagnose(`http://${endpoint}`, { ...options, hasLeader: () => Promise.resolve(false) })).toMatchObject({
    step: "no leader",
    problem: "1 of 3 members answers",
  });
  expect(await diagnose(endpoint, { ...options, hasLeader: () => Promise.reject(new Error("late")) })).toMatchObject({
    step: "time-out",
  });
  expect(await diagnose(`https://${endpoint}`, options)).toMatchObject({ step: "tls" });
  await using closing = await listening((socket) => socket.destroy());
  expect(await diagnose(`127.0.0.1:${portOf(closing)}`, options)).toMatchObject({ step: "tls" });
});

test("diagnose() escapes control characters in the name of a certificate", async () => {
  const authority = await makeAuthority("ca");
  const secure = tls.createServer(await authority.issue("a\x1b[2Jb"), (socket) => socket.on("error", () => {}));
  await using server = await listening((socket) => secure.emit("connection", socket));
  const unused = () => expect.unreachable();
  const options = { tls: { ca: authority.cert }, hasLeader: unused, explainQuorum: unused };
  const finding = await diagnose(`https://localhost:${portOf(server)}`, options);
  expect(finding?.problem).toContain("a\\x1b[2Jb");
});

test.each([
  ["get k --ca-file=ca.crt", "Did you mean --cacert?"],
  ["get k -o json", "Did you mean --write-out?"],
  ["member ls", "Did you mean list?"],
  ["move-leader node-1", "first column of `etcdctl member list`"],
  ["member remove 10276657743932975437", "try: 8e9e05c52164694d,"],
])("etcdctl %s gets the working form on a terminal", async (line, hint) => {
  const { err } = await etcdctl(line.split(" "), { isTerminal: true, env: { TERM: "dumb" } });
  expect(err).toContain(hint);
});

/** Saved contexts against a member with TLS and auth; with ETCD_REAL_BIN, that member is etcd's. */
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { Authority } from "../harness/certificates.ts";
import { freePort, Member, must, ourBin, realBin, run, temporaryFolder } from "../harness/processes.ts";
import { hasScript, Terminal } from "../harness/terminal.ts";

const folder = temporaryFolder("contexts");
const env = { XDG_CONFIG_HOME: path.join(folder.path, "config") };
const ctl = (line: string, stdin = "") => run("etcdctl", line.split(" "), { env, stdin });
/** Runs where the certificates are, so that only this call can use relative paths. */
const setUp = (line: string) => must("etcdctl", line.split(" "), { env, cwd: folder.path });
let member: Member;
let url: string;

beforeAll(async () => {
  const authority = await Authority.create(folder.path);
  const { certFile, keyFile } = await authority.issue("server", "server");
  await authority.issue("healthcheck-client", "root");
  url = `https://127.0.0.1:${await freePort()}`;
  const clientPort = await freePort();
  member = await Member.start({
    bin: realBin ?? ourBin,
    dataDir: path.join(folder.path, "data"),
    clientPort,
    flags: [
      ...[`--listen-client-urls=http://127.0.0.1:${clientPort},${url}`, `--advertise-client-urls=${url}`],
      ...[`--cert-file=${certFile}`, `--key-file=${keyFile}`, `--trusted-ca-file=${authority.caFile}`],
      ...["--client-cert-auth", "--bcrypt-cost=4"],
    ],
  });
  fs.writeFileSync(path.join(folder.path, "password"), "secret\r\n");
  const kubeadm = `--from=kubeadm --cert-dir=. --endpoints=${url}`;
  // At once, as from several shells: none may be lost.
  await Promise.all(
    ["open", "look --read-only", "prod --protected", "app --user=app --password-file=password"].map((each) =>
      setUp(`context add ${each} ${kubeadm}`),
    ),
  );
  await setUp("context use open");
  for (const line of ["user add root:top", "user add app:secret", "auth enable", "put k v"]) await setUp(line);
});

afterAll(async () => {
  await member?.kill();
  folder[Symbol.dispose]();
});

it("a context logs in as its user, unless a flag names another", async () => {
  expect((await ctl("--context=app get k")).stderr).toContain("permission denied");
  expect((await ctl("--context=app --user=root:top get k")).stdout).toBe("k\nv\n");
  expect((await ctl("--context=app --password=wrong get k")).stderr).toContain("authentication failed");
});

it("a read-only context refuses changes, and permits reads and dry runs", async () => {
  const stderr = `Error: nothing was changed: the context look (${url}) is read-only\n`;
  for (const line of ["del k", "del k --confirm=look", "lock l true", "defrag", "auth disable", "txn"]) {
    expect(await ctl(`--context=look ${line}`, "\ndel k\n\n\n"), line).toMatchObject({ code: 1, stderr });
  }
  const snapshot = path.join(folder.path, "s.db");
  for (const line of [
    "txn",
    "defrag --cluster --when=free>1GiB --dry-run",
    "endpoint status",
    `snapshot save ${snapshot}`,
    "get k",
  ]) {
    expect(await ctl(`--context=look ${line}`, "\nget k\n\n\n"), line).toMatchObject({ code: 0 });
  }
  expect((await ctl("get k")).stdout).toBe("k\nv\n");
});

it("a script changes a protected cluster only with its name", async () => {
  expect((await ctl("--context=prod del k --yes")).stderr).toContain("is protected; add --confirm=prod\n");
  expect((await ctl("del k --confirm=prod")).stderr).toContain(`the context is open (${url})\n`);
  expect((await ctl("get k")).stdout).toBe("k\nv\n");
  const imported = await ctl("--context=prod --confirm=prod import -", '{"key":"new","value":"1"}\n');
  expect(imported.stdout + imported.stderr).toContain(`: etcdctl --context=prod --endpoints=${url} `);
});

it.each(["snapshot save -", "get k -w yaml"])("%s keeps the password prompt out of its output", async (line) => {
  const { code, stdout, stderr } = await ctl(`--user=root ${line}`, "top\n");
  expect([code, stdout.includes("Password"), stderr.includes("Password")]).toEqual([0, false, true]);
});

it("an empty --confirm is refused", async () => {
  expect(await ctl("del k --confirm=")).toMatchObject({ code: 128, stderr: expect.stringContaining("is empty") });
});

it("the endpoints of a guarded context keep their guard under another context", async () => {
  await setUp(`context add plain --read-only --endpoints=${member.endpoint}`);
  const { stderr } = await ctl(`del k --endpoints=http://${member.endpoint.replace("127.0.0.1", "localhost")}`);
  expect(stderr).toMatch(/the context plain \(.*\) is read-only/);
});

it.skipIf(!hasScript)("on a terminal, a protected context wants its name typed", async () => {
  for (const [typed, code, value] of [
    ["y", 1, ""],
    ["prod", 0, "typed\n1\n"],
  ] as const) {
    const terminal = new Terminal([path.join(ourBin, "etcdctl"), "--context=prod", "put", "typed", "1"], env);
    await terminal.answer(`The context prod (${url}) is protected.`, `${typed}\n`);
    expect(await terminal.end()).toBe(code);
    expect((await ctl("get typed")).stdout).toBe(value);
  }
});

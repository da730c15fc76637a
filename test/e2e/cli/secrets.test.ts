/** Passes a marker through every flag and variable that takes a secret, and searches all output for it. */
import { spawn } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import {
  httpGet,
  Member,
  must,
  ourBin,
  type Program,
  repoRoot,
  run,
  temporaryFolder,
  until,
} from "../harness/processes.ts";

const MARKER = "tulip-4711";
const folder = temporaryFolder("secrets");
const auditLog = path.join(folder.path, "audit.log");
let member: Member;

const SERVER_FLAGS = `--discovery-password ${MARKER} --discovery-proxy=http://a:${MARKER}@127.0.0.1:1`;

beforeAll(async () => {
  const logging = ["--log-level=debug", "--enable-pprof", `--audit-log=${auditLog}`, "--warning-apply-duration=1ns"];
  member = await Member.start({
    dataDir: path.join(folder.path, "d"),
    flags: [...logging, "--bcrypt-cost=4", ...SERVER_FLAGS.split(" ")],
    env: { ETCD_ROOT_PASSWORD: MARKER, ETCD_DISCOVERY_USER: `a:${MARKER}` },
  });
  for (const line of [
    `user add root:${MARKER}`,
    "user add team:ann --no-password",
    "user grant-role root root",
    "auth enable",
  ]) {
    await must("etcdctl", [`--endpoints=${member.endpoint}`, ...line.split(" ")]);
  }
});
afterAll(async () => {
  await member?.kill();
  folder[Symbol.dispose]();
});

const procFile = (pid: number | undefined, name: string): string => fs.readFileSync(`/proc/${pid}/${name}`, "utf8");

it
  .runIf(process.platform === "linux")
  .each([`--user root:${MARKER}`, `--user=root --password=${MARKER}`, `--auth-jwt-token ${MARKER}`])(
  "the process list has the program's name and words, but not the secret of %s",
  async (login) => {
    const child = spawn(path.join(ourBin, "etcdctl"), [
      `--endpoints=${member.endpoint}`,
      "put",
      "k",
      ...login.split(" "),
    ]);
    onTestFinished(() => void child.kill());
    await until(
      "the line is rewritten",
      () => procFile(child.pid, "comm") === "etcdctl\n" && procFile(child.pid, "cmdline").includes("***"),
    );
    expect(procFile(child.pid, "cmdline")).toMatch(/bin\/etcdctl --endpoints=\S+ put k --/);
    expect(procFile(child.pid, "cmdline") + procFile(member.process.pid, "cmdline")).not.toContain(MARKER);
  },
);

const S3 = "AWS_ENDPOINT_URL=http://HOST AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=SECRET AWS_SESSION_TOKEN=SECRET";

/** A command line, and a part of its output which shows that it got as far as intended. */
const LINES: readonly (readonly [string, string])[] = [
  ["etcdctl --debug --user root:SECRET user add a --new-user-password SECRET", "ETCDCTL_USER=root:***"],
  ["ETCDCTL_USER=root ETCDCTL_PASSWORD=SECRET etcdctl --debug get k", "ETCDCTL_PASSWORD=***"],
  ["ETCDCTL_USER=root:SECRET etcdctl --debug doctor --interval=10ms", "ETCDCTL_USER=root:***"],
  ["ETCDCTL_PASSWORD=SECRET etcdctl --password=SECRET get k", "conflicting"],
  ["ETCDCTL_DEST_PASSWORD=SECRET ETCDCTL_USERNAME=a:SECRET etcdctl get k", "ETCDCTL_DEST_PASSWORD=***"],
  ["ETCDCTL_AUTH_JWT_TOKEN=SECRET etcdctl --debug get k", "invalid auth token"],
  ["etcdctl --user=root:SECRET --password=SECRET get k", "authentication failed"],
  ["etcdctl --user=root:SECRET --password=other doctor --interval=10ms", "authentication failed"],
  ["etcdctl --user=team:ann --password=SECRET get k", "password"],
  ["etcdctl -password=SECRET get k", "-password=***"],
  ["etcdctl --user=root:SECRET context add c", "no password or token is saved"],
  ["etcdctl --debug --user=root:SECRET make-mirror HOST --dest-user=b --dest-password=SECRET", "authentication failed"],
  ["etcdctl --cert=/dev/null --key=-----BEGIN_PRIVATE_KEY-----SECRET get k", "not the key itself"],
  [`${S3} etcdctl --debug --user=root:SECRET snapshot save s3://bucket/k`, "s3://bucket/k"],
  ["etcdutl put k v --auth-jwt-token SECRET --user=a:SECRET --password SECRET", "etcdctl put k v --user=a\n"],
  ["etcdutl user add a:SECRET --new-user-password=SECRET", "etcdctl user add a\n"],
  ["etcdutl make-mirror HOST --dest-user a:SECRET --dest-password SECRET", "--dest-user a\n"],
  ["ETCD_DISCOVERY_PASSWORD=SECRET etcd --heartbeat-interval=0", '"variable-value":"***"'],
];

it.each(LINES)("`%s` prints no secret", async (line, expected) => {
  const words = line.split(" ").map((word) =>
    word
      .replace(/SECRET$/, MARKER)
      .replace("HOST", member.endpoint)
      .replace("_PRIVATE_", " PRIVATE "),
  );
  const variables = words.splice(
    0,
    words.findIndex((word) => word.startsWith("etcd")),
  );
  const env = {
    ...Object.fromEntries(variables.map((word) => word.split("="))),
    ETCDCTL_ENDPOINTS: member.endpoint,
    ETCD_TS_STACK: "1",
    XDG_CONFIG_HOME: fs.mkdtempSync(path.join(folder.path, "config")),
  };
  const { stdout, stderr } = await run(words[0] as Program, words.slice(1), { cwd: folder.path, env });
  expect(stdout + stderr).toContain(expected);
  expect(stdout + stderr).not.toContain(MARKER);
});

it("after those commands, the member's log, audit log and debug pages have no password and no token", async () => {
  const body = JSON.stringify({ name: "root", password: MARKER });
  const { token } = (await (
    await fetch(`${member.clientUrl}/v3/auth/authenticate`, { method: "POST", body })
  ).json()) as { token: string };
  await must("etcdctl", [`--endpoints=${member.endpoint}`, `--auth-jwt-token=${token}`, "put", "last-key", "v"]);
  const pages = await Promise.all(
    ["vars", "pprof/cmdline"].map((page) => httpGet(`${member.clientUrl}/debug/${page}`)),
  );
  await until("the put is logged", () => fs.readFileSync(auditLog, "utf8").includes("last-key"));
  await member.stop();

  const logs = [member.log, fs.readFileSync(auditLog, "utf8")];
  for (const text of [...logs, ...pages]) {
    expect(text).toContain("***");
    for (const secret of [MARKER, token.split(".")[0]]) expect(text).not.toContain(secret);
  }
  // The name of a user that exists may have a colon.
  expect(member.log).toContain('"user":"team:ann"');
});

it("the marker has passed through every flag whose name suggests a secret", () => {
  const surface = fs.readFileSync(path.join(repoRoot, "test/promises/testdata/surface/commands.txt"), "utf8");
  const passed = `${SERVER_FLAGS} ${LINES.map(([line]) => line).join(" ")}`.split(/[ =]/);
  const others = new Set(
    surface.match(/--[\w-]*(?:password|token|secret)[\w-]*/g)?.filter((flag) => !passed.includes(flag)),
  );
  expect([...others].sort()).toEqual([
    "--allow-unreadable-secrets",
    "--auth-token",
    "--auth-token-ttl",
    "--discovery-token",
    "--initial-cluster-token",
    "--no-password",
    "--password-file",
  ]);
});

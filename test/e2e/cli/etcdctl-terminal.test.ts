// Tests etcdctl on a pseudo-terminal created by util-linux's `script`. Skipped if that is not installed.
import fs from "node:fs";
import type net from "node:net";
import path from "node:path";
import tls from "node:tls";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Authority } from "../harness/certificates.ts";
import { freePort, Member, must, ourBin, temporaryFolder } from "../harness/processes.ts";
import { hasScript, Terminal } from "../harness/terminal.ts";

const etcdctl = path.join(ourBin, "etcdctl");

const folder = temporaryFolder("terminal");
let member: Member;

beforeAll(async () => {
  if (hasScript) member = await Member.start({ dataDir: path.join(folder.path, "d") });
});

afterAll(async () => {
  await member?.[Symbol.asyncDispose]();
  folder[Symbol.dispose]();
});

const terminal = (words: readonly string[], env: Record<string, string> = { NO_COLOR: "1" }): Terminal =>
  new Terminal([etcdctl, `--endpoints=${member.endpoint}`, ...words], env);

test.skipIf(!hasScript)("user add asks for a password twice without echoing it", async () => {
  const screen = terminal(["user", "add", "alice"]);
  await screen.answer("Password of alice: ", "secreX\x7ft\r");
  await screen.answer("Type password of alice again for confirmation: ", "secret\r");
  expect(await screen.end()).toBe(0);
  expect(screen.shown).toBe(
    "Password of alice: \nType password of alice again for confirmation: \nUser alice created\n",
  );
});

test.skipIf(!hasScript)("Ctrl-C at a password prompt ends the command and restores the terminal", async () => {
  const screen = terminal(["user", "add", "bob"]);
  await screen.answer("Password of bob: ", "half\x03");
  expect(await screen.end()).not.toBe(0);
  expect(screen.shown).not.toContain("half");
  expect(await must("etcdctl", ["--endpoints", member.endpoint, "user", "list"])).not.toContain("bob");
});

test.skipIf(!hasScript)(
  "del of a range asks for confirmation with the number of keys, and deletes only after yes",
  async () => {
    const ctl = (...words: string[]) => must("etcdctl", ["--endpoints", member.endpoint, ...words]);
    await ctl("put", "d/1", "x");
    await ctl("put", "d/2", "y");
    const no = terminal(["del", "--prefix", "d/"]);
    await no.answer("Delete 2 keys under d/? [y/N] ", "n\r");
    expect(await no.end()).toBe(1);
    expect(no.shown).toContain("Nothing was deleted.");
    const yes = terminal(["del", "--prefix", "d/"]);
    await yes.answer("[y/N] ", "y\r");
    expect(await yes.end()).toBe(0);
    expect(await ctl("get", "--prefix", "d/")).toBe("");
  },
);

test.skipIf(!hasScript)("a terminal without a size gets no colours, questions or advice", async () => {
  const screen = (...words: string[]) => new Terminal([etcdctl, `--endpoints=${member.endpoint}`, ...words], {}, false);
  await must("etcdctl", ["--endpoints", member.endpoint, "put", "n/1", "x"]);
  const deletion = screen("del", "--prefix", "n/");
  expect(await deletion.end()).toBe(0);
  expect(deletion.shown).toBe("1\n");
  const failure = screen("member", "remove", "1234");
  expect(await failure.end()).toBe(1);
  expect(failure.shown).toMatch(/^Error: etcdserver: member not found\n$/m);
  const dead = new Terminal([etcdctl, "--endpoints=127.0.0.1:1", "--command-timeout=500ms", "get", "k"], {}, false);
  expect(await dead.end()).toBe(1);
  expect(dead.shown).toMatch(/Error: context deadline exceeded\n$/);
});

test.skipIf(!hasScript)("txn -i prompts for each part", async () => {
  const screen = terminal(["txn", "-i"]);
  await screen.answer("compares:\n", 'ver("t") = "0"\r\r');
  await screen.answer("success requests (get, put, del):\n", "put t 1\r\r");
  await screen.answer("failure requests (get, put, del):\n", "get t\r\r");
  expect(await screen.end()).toBe(0);
  expect(screen.shown).toMatch(/SUCCESS\n\nOK\n$/);
});

test.skipIf(!hasScript)("watch prints events in colour and ends on Ctrl-C", async () => {
  const screen = terminal(["watch", "w", "--rev=1"], {});
  await must("etcdctl", ["--endpoints", member.endpoint, "put", "w", "1"]);
  await screen.answer("\x1b[32mPUT\x1b[39m\n\x1b[36mw\x1b[39m\n1\n", "\x03");
  expect(await screen.end()).not.toBe(0);
});

test.skipIf(!hasScript)(
  "an unreachable endpoint is reported with the step that failed, below etcdctl's own message",
  async () => {
    const port = await freePort();
    const screen = new Terminal([etcdctl, `--endpoints=127.0.0.1:${port}`, "--command-timeout=500ms", "get", "k"], {
      TERM: "dumb",
    });
    expect(await screen.end()).toBe(1);
    expect(screen.shown).toContain("Error: context deadline exceeded\n");
    expect(screen.shown).toContain(`  127.0.0.1:${port}: tcp: connection refused\n`);
    expect(screen.shown).toContain("try: is etcd running there?");
  },
);

test.skipIf(!hasScript)("a time-out that is too short is reported as such", async () => {
  const screen = terminal(["get", "k", "--command-timeout=1ns"]);
  expect(await screen.end()).toBe(1);
  expect(screen.shown).toBe(
    "Error: context deadline exceeded\n" +
      "  all endpoints answer now\n    try: again, or with a longer --command-timeout\n",
  );
});

test.skipIf(!hasScript)("a login that times out is reported with the flag that limits it", async () => {
  const screen = terminal(["get", "k", "--user=root:secret", "--dial-timeout=1ns"]);
  expect(await screen.end()).toBe(2);
  expect(screen.shown).toContain("try: again, or with a longer --dial-timeout\n");
});

test.skipIf(!hasScript)("watch says why it waits if no endpoint is usable", async () => {
  const port = await freePort();
  const screen = new Terminal([etcdctl, `--endpoints=127.0.0.1:${port}`, "watch", "k"], { TERM: "dumb" });
  await screen.answer(`  127.0.0.1:${port}: tcp: connection refused\n`, "\x03");
  expect(await screen.end()).not.toBe(0);
  expect(screen.shown).toMatch(/^Waiting for a usable endpoint:\n/);
});

test.skipIf(!hasScript)("http:// for a server that requires TLS is reported as such", async () => {
  const { certFile, keyFile } = await (await Authority.create(folder.path)).issue("server", "localhost");
  const server = tls.createServer({ cert: fs.readFileSync(certFile), key: fs.readFileSync(keyFile) });
  server.on("tlsClientError", () => {});
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  try {
    const where = `127.0.0.1:${(server.address() as net.AddressInfo).port}`;
    const screen = new Terminal([etcdctl, `--endpoints=${where}`, "--command-timeout=500ms", "get", "k"], {
      TERM: "dumb",
    });
    expect(await screen.end()).toBe(1);
    expect(screen.shown).toContain(`  ${where}: tls: the server requires TLS\n`);
    expect(screen.shown).toContain(`use https://${where} and --cacert`);
  } finally {
    server.close();
  }
});

test.skipIf(!hasScript)("user passwd rejects two different passwords, and an empty one", async () => {
  await must("etcdctl", ["--endpoints", member.endpoint, "user", "add", "carol:old"]);
  const differ = terminal(["user", "passwd", "carol"]);
  await differ.answer("Password of carol: ", "one\r");
  await differ.answer("again for confirmation: ", "two\r");
  expect(await differ.end()).toBe(128);
  expect(differ.shown).toContain("Error: given passwords are different\n");
  const empty = terminal(["user", "passwd", "carol"]);
  await empty.answer("Password of carol: ", "\r");
  expect(await empty.end()).toBe(128);
  expect(empty.shown).toContain("Error: empty password\n");
});

test.skipIf(!hasScript)("--user without a password prompts for it", async () => {
  const screen = terminal(["get", "nothing", "--user", "carol"]);
  await screen.answer("Password: ", "whatever\r");
  expect(await screen.end()).toBe(0);
  expect(screen.shown).not.toContain("whatever");
});

test.skipIf(!hasScript)("watch -i accepts watches from the keyboard", async () => {
  await must("etcdctl", ["--endpoints", member.endpoint, "put", "wi", "1"]);
  const screen = terminal(["watch", "-i"]);
  await screen.answer("", "bogus\r");
  await screen.answer("Invalid command bogus (only support watch)\n", "watch wi --rev=1\r");
  await screen.answer("PUT\nwi\n1\n", "\x03");
  expect(await screen.end()).not.toBe(0);
});

test.skipIf(!hasScript).each([
  [{}, [], true],
  [{ NO_COLOR: "1" }, [], false],
  [{ TERM: "dumb" }, [], false],
  [{}, ["--color=never"], false],
  [{ NO_COLOR: "1", TERM: "dumb" }, ["--color=always"], true],
] as const)("colouring follows the environment %j and the flags %j", async (env, words, isColored) => {
  await must("etcdctl", ["--endpoints", member.endpoint, "put", "color", "1"]);
  const screen = terminal(["get", "color", ...words], env as Record<string, string>);
  expect(await screen.end()).toBe(0);
  expect(screen.shown).toBe(isColored ? "\x1b[36mcolor\x1b[39m\n1\n" : "color\n1\n");
});

test.skipIf(!hasScript)(
  "check datascale shows its progress, without colour under NO_COLOR, and ends on Ctrl-C",
  async () => {
    const screen = terminal(["check", "datascale", "--prefix=scale/"], { NO_COLOR: "1", FORCE_COLOR: "1" });
    await screen.answer(/\[=+> *\] +\d+% \d+ of 10000/, "\x03");
    expect(await screen.end()).not.toBe(0);
    expect(screen.shown).not.toContain("\x1b[36m");
  },
);

test.skipIf(!hasScript)("a watch resumes after its server was killed, and reports the revision", async () => {
  const dataDir = path.join(folder.path, "again");
  let server = await Member.start({ dataDir });
  const ports = [server.clientUrl, server.peerUrl].map((url) => Number(new URL(url).port));
  const [clientPort = 0, peerPort = 0] = ports;
  try {
    const ctl = (...words: string[]) => must("etcdctl", ["--endpoints", server.endpoint, ...words]);
    await ctl("put", "w", "1");
    const screen = new Terminal([etcdctl, `--endpoints=${server.endpoint}`, "watch", "w", "--rev=2"], {
      NO_COLOR: "1",
    });
    await screen.waitFor("PUT\nw\n1\n");
    await server.kill();
    server = await Member.start({ dataDir, clientPort, peerPort });
    await ctl("put", "w", "2");
    await screen.answer("PUT\nw\n2\n", "\x03");
    await screen.end();
    expect(screen.shown).toContain("watch: connection lost; resuming from revision 3\n");
    expect(screen.shown.match(/PUT\n/g)).toHaveLength(2);
  } finally {
    await server.kill();
  }
});

/** Tests `npm start`: what it prints on a terminal, and that a pipe gets only the log. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { freePort, must, repoRoot, temporaryFolder } from "../harness/processes.ts";
import { hasScript, Terminal } from "../harness/terminal.ts";

const command = [process.execPath, path.join(repoRoot, "scripts", "start.mjs")] as const;

async function portFlags(): Promise<readonly string[]> {
  const [client, peer] = [`http://127.0.0.1:${await freePort()}`, `http://127.0.0.1:${await freePort()}`];
  return [
    ...["--listen-client-urls", client, "--advertise-client-urls", client],
    ...["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", `default=${peer}`],
  ];
}

it.skipIf(!hasScript)("a terminal shows what to try or why the start failed, and the log goes to a file", async () => {
  using folder = temporaryFolder("start");
  const [one, two] = [path.join(folder.path, "one"), path.join(folder.path, "two")];
  const ports = await portFlags();
  const url = ports[1] as string;
  const screen = new Terminal([...command, "--data-dir", one, ...ports], {});
  await screen.waitFor("Ctrl-C stops the server.");
  expect(screen.shown).toContain(`etcd is running on ${url}. In another terminal:`);
  expect(screen.shown).not.toContain('"level"');
  expect(await must("etcdctl", ["--endpoints", url, "put", "foo", "bar"])).toBe("OK\n");
  expect(fs.readFileSync(`${one}.log`, "utf8")).toContain('"msg":"ready to serve client requests"');

  const onSamePorts = new Terminal([...command, "--data-dir", two, ...ports], {});
  expect(await onSamePorts.end()).toBe(1);
  expect(onSamePorts.shown).toMatch(/^etcd: listen tcp \S+ bind: address already in use: stop that program, or .*\n$/);
  const onSameData = new Terminal([...command, "--data-dir", one, ...(await portFlags())], {});
  expect(await onSameData.end()).toBe(1);
  expect(onSameData.shown).toMatch(/^etcd: data directory \S+ is in use by another process \(pid \d+\): stop .*\n$/);

  const version = new Terminal([...command, "--data-dir", two, "--version"], {});
  expect(await version.end()).toBe(0);
  expect(version.shown).toMatch(/^etcd Version: 3\.5/);
  expect(fs.readdirSync(folder.path).toSorted()).toEqual(["one", "one.log", "two.log"]);

  await screen.answer("", "\x03");
  expect(await screen.end()).toBe(130);
});

it("a pipe gets only the log", async () => {
  using folder = temporaryFolder("start");
  const [node, ...script] = command;
  const child = spawn(node, [...script, "--data-dir", path.join(folder.path, "d"), ...(await portFlags())], {
    stdio: ["ignore", "ignore", "pipe"],
  });
  let log = "";
  for await (const piece of child.stderr) {
    log += piece;
    if (log.includes("ready to serve client requests")) child.kill("SIGTERM");
  }
  if (child.exitCode === null && child.signalCode === null) await once(child, "exit");
  expect(child.signalCode).toBe("SIGTERM");
  for (const line of log.trimEnd().split("\n")) expect(JSON.parse(line)).toHaveProperty("level");
});

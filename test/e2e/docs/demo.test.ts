/** `npm run demo`, which the README shows first. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import path from "node:path";
import { expect, it } from "vitest";
import { cleanEnvironment, repoRoot, temporaryFolder, until } from "../harness/processes.ts";

function startDemo(env: Record<string, string>) {
  const child = spawn(process.execPath, [path.join(repoRoot, "scripts", "demo.mjs")], { env: cleanEnvironment(env) });
  const demo = { child, output: "", closed: once(child, "close") };
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (piece) => (demo.output += piece));
  return demo;
}

const isListening = (port: number): Promise<boolean> => {
  const socket = net.connect(port, "127.0.0.1");
  return once(socket, "connect").then(
    () => Boolean(socket.destroy()),
    () => false,
  );
};

it("the demo finds all its results right, and ignores the user's cluster", async () => {
  using home = temporaryFolder("demo-home");
  using temporary = temporaryFolder("demo");
  let connections = 0;
  const cluster = net.createServer((socket) => socket.destroy(void connections++)).unref();
  await once(cluster.listen(0, "127.0.0.1"), "listening");
  const endpoint = `127.0.0.1:${(cluster.address() as net.AddressInfo).port}`;
  const contexts = { version: 1, current: "prod", contexts: { prod: { endpoints: [endpoint], access: "read-only" } } };
  fs.mkdirSync(path.join(home.path, "etcdctl"));
  fs.writeFileSync(path.join(home.path, "etcdctl", "contexts.json"), JSON.stringify(contexts));

  const demo = startDemo({
    TMPDIR: temporary.path,
    XDG_CONFIG_HOME: home.path,
    ETCDCTL_ENDPOINTS: endpoint,
    ETCDCTL_USER: "a:b",
  });
  expect((await demo.closed)[0], demo.output).toBe(0);
  cluster.close();
  expect(demo.output).toContain("All results are right.");
  expect([connections, fs.readdirSync(temporary.path)]).toEqual([0, []]);
});

it("an interrupted demo stops its server and removes its files", { tags: ["slow"] }, async () => {
  using temporary = temporaryFolder("demo");
  const demo = startDemo({ TMPDIR: temporary.path });
  await until("the demo writes a key", () => demo.output.includes("$ etcdctl put") || demo.child.exitCode !== null);
  const port = Number(/listening on http:\/\/127\.0\.0\.1:(\d+)/.exec(demo.output)?.[1]);
  demo.child.kill("SIGINT");
  expect((await demo.closed)[0], demo.output).toBe(130);
  expect([await isListening(port), fs.readdirSync(temporary.path)]).toEqual([false, []]);
});

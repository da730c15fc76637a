/** The signals that etcd ignores. Node's default is to open its debugger at SIGUSR1, and to end at the others. */
import { spawn } from "node:child_process";
import path from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { Output } from "../harness/output.ts";
import {
  cleanEnvironment,
  freePort,
  httpGet,
  Member,
  must,
  ourBin,
  temporaryFolder,
  until,
} from "../harness/processes.ts";

const env = { NODE_OPTIONS: "--inspect-port=127.0.0.1:0" };
const etcd = path.join(ourBin, "etcd");

function start(program: string, args: readonly string[], cwd: string) {
  const child = spawn(program, args, { cwd, env: cleanEnvironment(env) });
  onTestFinished(() => void child.kill("SIGKILL"));
  return { child, output: new Output(child.stdout, child.stderr) };
}

it.each(["gateway", "grpc-proxy"])("a member and its %s ignore SIGUSR1, SIGUSR2 and SIGALRM", async (proxy) => {
  using folder = temporaryFolder("signals");
  await using member = await Member.start({ dataDir: path.join(folder.path, "d"), env });
  const address = `127.0.0.1:${await freePort()}`;
  const { child, output } = start(
    etcd,
    [proxy, "start", `--endpoints=${member.endpoint}`, `--listen-addr=${address}`],
    folder.path,
  );
  await until("the proxy serves", () => output.text.includes("notified init daemon"));

  for (const signal of ["SIGUSR1", "SIGUSR2", "SIGALRM"] as const) {
    for (const each of [member.process, child]) each.kill(signal);
  }
  expect(await must("etcdctl", [`--endpoints=${address}`, "put", "k", "v"])).toBe("OK\n");
  expect(member.log + output.text).not.toContain("Debugger");
});

it("a debugger that SIGUSR1 has opened before the program was loaded is closed", async () => {
  using folder = temporaryFolder("signals");
  const script = `process.kill(process.pid, "SIGUSR1"); while (!inspector.url()); require(process.argv[1])`;
  const flags = [`--endpoints=127.0.0.1:${await freePort()}`, `--listen-addr=127.0.0.1:${await freePort()}`];
  const { child, output } = start(process.execPath, ["-e", script, etcd, "gateway", "start", ...flags], folder.path);
  const address = await until("the debugger has opened", () => /ws:\/\/(.+?)\//.exec(output.text)?.[1]);
  await until("it is closed", () =>
    httpGet(`http://${address}/json/version`).then(
      () => false,
      () => true,
    ),
  );
  expect([child.exitCode, child.signalCode]).toEqual([null, null]);
});

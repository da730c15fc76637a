/** Long commands finish when nobody watches: without their terminal, with a full log, and without a reader. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { type Client, connect } from "@etcd-ts/client";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import {
  cleanEnvironment,
  freePort,
  Member,
  ourBin,
  realBin,
  repoRoot,
  runFile,
  temporaryFolder,
  until,
} from "../harness/processes.ts";
import { hasScript, Terminal } from "../harness/terminal.ts";

const bin = realBin ?? ourBin;
const DATABASE = `new/member/snap/${realBin ? "db" : "db.lmdb"}`;
const JUNK_BYTES = 1_000_000;
const folder = temporaryFolder("unattended");
const inFolder = (name: string): string => path.join(folder.path, name);
let member: Member;
let client: Client;

const env = () => ({ ETCDCTL_ENDPOINTS: member.endpoint, PATH: `${ourBin}:${process.env["PATH"]}` });
const shell = (script: string) => runFile("bash", ["-c", script], { cwd: folder.path, env: env() });
const start = (name: string): Promise<Member> =>
  Member.start({
    bin,
    dataDir: inFolder(name),
    flags: ["--unsafe-no-fsync", "--heartbeat-interval=10", "--election-timeout=100"],
  });

async function fragment(at: Client): Promise<void> {
  await at.put("key", "x".repeat(JUNK_BYTES));
  await at.maintenance.hashKv();
  await at.put("key", "kept");
  await at.kv.compact((await at.maintenance.status()).header!.revision, { physical: true });
  expect((await at.maintenance.status()).dbSize).toBeGreaterThan(JUNK_BYTES / 2);
}

async function expectServed(name: string): Promise<void> {
  await using served = await start(name);
  expect((await shell(`ETCDCTL_ENDPOINTS=${served.endpoint} etcdctl get key`)).stdout).toBe("key\nkept\n");
}

beforeAll(async () => {
  await using stopped = await start("stopped");
  {
    await using writer = await connect({ endpoints: stopped.endpoint });
    await fragment(writer);
  }
  await stopped.stop();
  member = await start("running");
  client = await connect({ endpoints: member.endpoint });
  await client.put("key", "kept");
  await client.maintenance.hashKv();
  await client.cluster.memberAdd([`http://127.0.0.1:${await freePort()}`], { isLearner: true });
  expect((await shell("etcdctl snapshot save saved.db")).code).toBe(0);
});

afterAll(async () => {
  await client?.[Symbol.asyncDispose]();
  await member?.kill();
  folder[Symbol.dispose]();
});

/** Runs a command line on a terminal, from a script that ignores SIGHUP. */
function onTerminal(line: string): { readonly terminal: Terminal; code(): Promise<number> } {
  fs.writeFileSync(inFolder("code"), "");
  const script = `cd ${folder.path}; export TERMINAL_PID=$PPID; (trap '' HUP; ${line}; echo $? >code); true`;
  return {
    terminal: new Terminal(["bash", "-c", script], env()),
    code: async () =>
      Number(await until("the job has ended", () => fs.readFileSync(inFolder("code"), "utf8") || undefined)),
  };
}

/** Runs a command line, and returns its exit code. */
type Runner = (line: string) => Promise<number | null>;

const LOSSES: Readonly<Record<string, Runner>> = {
  "its terminal": (line) =>
    onTerminal(`NODE_OPTIONS=--require=${repoRoot}/test/e2e/harness/hang-up.cjs ${line}`).code(),
  "room for its log": async (line) => (await shell(`${line} >/dev/full 2>&1`)).code,
  "a reader": async (line) => (await shell(`exec 3> >(true); wait $!; ${line} >&3 2>&3`)).code,
};

type Job = (run: (line: string) => Promise<void>) => Promise<void>;

const shrinking =
  (line: string): Job =>
  async (run) => {
    await fragment(client);
    await run(line);
    expect((await client.maintenance.status()).dbSize).toBeLessThan(JUNK_BYTES / 2);
  };
const learnerId = async (): Promise<string | undefined> =>
  (await client.cluster.memberList()).members.find(({ isLearner }) => isLearner)?.id.toString(16);
const copyStopped = () => shell("cp -a stopped new");
const expectSaved = async (): Promise<void> => expect((await shell("etcdutl get new key")).stdout).toContain("kept");

const JOBS: Readonly<Record<string, Job>> = {
  "snapshot save": (run) => run("etcdctl snapshot save new").then(expectSaved),
  async "snapshot restore"(run) {
    await run("etcdutl snapshot restore saved.db --data-dir=new -w json");
    await expectServed("new");
  },
  "a plain defrag": shrinking("etcdctl defrag --command-timeout=1m"),
  "a checked defrag": shrinking("etcdctl defrag --cluster --when='size > 0'"),
  "space recover": shrinking("etcdctl space recover --without-alarm --yes"),
  async "etcdutl defrag"(run) {
    await copyStopped();
    await run("etcdutl defrag --data-dir=new -w json");
    expect(fs.statSync(inFolder(DATABASE)).size).toBeLessThan(JUNK_BYTES / 2);
  },
  async migrate(run) {
    await copyStopped();
    await run(`etcdutl migrate --data-dir=new --to=${realBin ? "lmdb" : "bbolt"} -w json`);
    expect(fs.existsSync(inFolder(DATABASE))).toBe(false);
    await expectSaved();
  },
  salvage: (run) => run("etcdutl salvage stopped --output=new").then(expectSaved),
  async "member replace"(run) {
    const old = await learnerId();
    await run(`etcdctl member replace ${old} --name=new --peer-urls=http://127.0.0.1:${await freePort()} --yes`);
    expect([old, undefined]).not.toContain(await learnerId());
  },
};

describe.skipIf(!hasScript || process.platform !== "linux")("unattended", () => {
  describe.for(Object.entries(JOBS))("%s", ([, job]) => {
    it.for(Object.entries(LOSSES))("finishes without %s", async ([, runner]) => {
      fs.rmSync(inFolder("new"), { recursive: true, force: true });
      await job(async (line) => expect(await runner(line)).toBe(0));
    });
  });

  it("a report that does not fit into the log goes to standard error", async () => {
    const { code, stderr } = await shell("etcdctl role add reported >/dev/full");
    expect([code, stderr]).toEqual([0, expect.stringMatching(/no space left.*\nRole reported created\n$/)]);
  });

  it.for(["get key", "snapshot save -", "lease grant 5", "defrag --cluster --dry-run"])(
    "%s fails if its result cannot be written",
    async (line) => {
      expect(await LOSSES["room for its log"]!(`etcdctl ${line}`)).toBe(1);
      expect(await LOSSES["a reader"]!(`etcdctl ${line}`)).toBe(141);
    },
  );

  it("member add fails if the new member's settings cannot be written", async () => {
    await using lone = await start("lone");
    const line = `etcdctl member add new --learner --peer-urls=http://127.0.0.1:${await freePort()}`;
    const { code, stderr } = await shell(`ETCDCTL_ENDPOINTS=${lone.endpoint} ${line} >/dev/full`);
    expect([code, stderr]).toEqual([1, expect.stringContaining("no space left")]);
  });

  it.for(["watch key --rev=REVISION", "lock held"])("SIGHUP ends a piped %s", async (line) => {
    await client.put("key", "kept");
    const words = line.replace("REVISION", `${(await client.maintenance.status()).header?.revision}`).split(" ");
    const child = spawn(path.join(ourBin, "etcdctl"), words, { env: cleanEnvironment({ ...env(), _: "" }) });
    onTestFinished(() => void child.kill("SIGKILL"));
    await once(child.stdout, "data");
    child.kill("SIGHUP");
    expect((await once(child, "close"))[1]).toBe("SIGHUP");
  });

  it.for([
    ["a script", "JOB </dev/null; exit $?"],
    ["a script's exec", "exec env _= JOB"],
    ["another of our programs", "etcdctl lock outer -- JOB </dev/null; exit $?"],
  ] as const)("nohup works behind %s", async ([, script]) => {
    const job = "etcdctl lock inner -- sh -c 'kill -HUP $PPID'";
    fs.writeFileSync(
      inFolder("job"),
      script.replace("JOB", () => job),
    );
    const terminal = new Terminal(["bash", "-c", `cd ${folder.path}; nohup bash job; exit $?`], env());
    expect(await terminal.end()).toBe(0);
  });

  it("a job outlives the terminal of its spinner, and the next one starts without it", async () => {
    member.process.kill("SIGSTOP");
    onTestFinished(() => void member.process.kill("SIGCONT"));
    const { terminal, code } = onTerminal("etcdctl snapshot save --command-timeout=2m late.db && etcdctl get key");
    await terminal.waitFor(/Saving.*Waiting for a usable endpoint/s);
    // The spinner is erased before the line, and is not drawn into it.
    expect(terminal.shown.split("Waiting for")[0]?.split("\x1b[0K").at(-1)).toBe("");
    await terminal.hangUp();
    member.process.kill("SIGCONT");
    expect(await code()).toBe(0);
  });
});

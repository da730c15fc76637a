/** Each way to cancel a job of `etcdctl lock`, for each kind of job. The member is etcd's if there is one. */
import fs from "node:fs";
import { type Client, connect } from "@etcd-ts/client";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Member, ourBin, realBin, temporaryFolder, until } from "../harness/processes.ts";
import { hasScript, Terminal } from "../harness/terminal.ts";

const folder = temporaryFolder("cancelled-job");
let member: Member;
let client: Client;

/** Works for a moment before it reports, logs its signals, and takes its time to clean up after the first. */
const STEP = `
  for name in HUP INT TERM; do trap "echo $name >>signals; stops=1" $name; done
  sleep 0.1 && echo $$ >step
  until [ "$stops" ]; do sleep 0.1; done
  sleep 0.5 && echo done >cleaned`;

const JOBS = {
  "a plain command": "exec sh ../step.sh",
  "a background step": "sh ../step.sh & wait",
  "a step with its own group": "timeout 1h sh ../step.sh; :",
  "a daemon": "(setsid sh ../step.sh &); sleep 999; :",
};

beforeAll(async () => {
  member = await Member.start({ bin: realBin ?? ourBin, dataDir: `${folder.path}/data` });
  client = await connect({ endpoints: member.endpoint });
  fs.writeFileSync(`${folder.path}/step.sh`, STEP);
  fs.writeFileSync(`${folder.path}/clean-up.sh`, "sleep 0.2 && echo yes >cleaning && sleep 0.5 && echo done >cleaned");
});

afterAll(async () => {
  client?.close();
  await member?.kill();
  folder[Symbol.dispose]();
});

function statOf(pid: number | string): { state?: string | undefined; parent: number; group: number } {
  try {
    const [state, parent, group] = fs.readFileSync(`/proc/${pid}/stat`, "utf8").split(") ").at(-1)!.split(" ");
    return { state, parent: Number(parent), group: Number(group) };
  } catch {
    return { parent: 0, group: 0 };
  }
}
const runs = (pid: number): boolean => (statOf(pid).state ?? "Z") !== "Z";

function send(name: string, ...pids: number[]): void {
  for (const pid of pids) {
    try {
      process.kill(pid, name);
    } catch {
      // It has ended.
    }
  }
}

let jobCount = 0;

/** Starts a job on a terminal, as the leader of a process group, and waits until its step runs. */
async function start(script: string, ...before: string[]) {
  const name = `job${jobCount++}`;
  const dir = `${folder.path}/${name}`;
  fs.mkdirSync(dir);
  const textOf = (file: string) => (fs.existsSync(`${dir}/${file}`) ? fs.readFileSync(`${dir}/${file}`, "utf8") : "");
  const lock = [`${ourBin}/etcdctl`, `--endpoints=${member.endpoint}`, "lock", "--ttl=600", name];
  const command = ["sh", "-c", `echo $PPID $$ >pids; ${script}`];
  const terminal = new Terminal(["env", "-C", dir, ...before, ...lock, "--", ...command], {});
  const step = Number(await until("the step runs", () => textOf("step") || undefined));
  const [tool = 0, root = 0] = textOf("pids").split(" ").map(Number);
  const isHeld = async () => (await client.kv.get(`${name}/`, { prefix: true })).kvs.length > 0;
  const isInDir = (pid: string) => fs.existsSync(`/proc/${pid}/cwd`) && fs.readlinkSync(`/proc/${pid}/cwd`) === dir;
  /** All processes apart from the tool, as a supervisor finds them. */
  const others = () =>
    until("the processes are listed", () =>
      fs
        .readdirSync("/proc")
        .filter((pid) => /^\d+$/.test(pid) && Number(pid) !== tool && isInDir(pid))
        .map(Number),
    );
  const untilFree = () => until("the lock is free", async () => !(await isHeld()));
  return { terminal, tool, root, step, others, textOf, isHeld, untilFree };
}

type Job = Awaited<ReturnType<typeof start>>;

/** Node may report the command's exit before the tool's own signal. */
async function toolLast({ tool, root, step }: Job, name: string, pids: number[]): Promise<void> {
  // After Ctrl-C, a shell waits for its step in the foreground.
  const waitsForTool = !pids.includes(step) && statOf(statOf(step).parent).parent === root;
  send(name, ...pids.filter((pid) => pid !== root), root);
  await until("the command has ended", () => waitsForTool || !runs(root));
  send(name, tool);
}

/** Shows the tool a hangup for its whole group, and waits until it has dealt with that. */
async function hangUpGroup({ tool, root, others }: Job): Promise<void> {
  const witnessOf = async () => (await others()).find((pid) => pid !== root && statOf(pid).parent === tool);
  const witness = await witnessOf();
  send("SIGHUP", tool, witness!);
  await until("the tool has a new idle shell", async () => ![undefined, witness].includes(await witnessOf()));
}

const SENDERS: Record<string, (job: Job) => unknown> = {
  "Ctrl-C": ({ terminal }) => terminal.answer("", "\x03"),
  "Ctrl-C that reaches the tool last": async (job) => {
    const group = (await job.others()).filter((pid) => statOf(pid).group === job.tool);
    await toolLast(job, "SIGINT", group);
  },
  "kill for the tool": ({ tool }) => send("SIGTERM", tool),
  "kill for its group": ({ tool }) => send("SIGTERM", -tool),
  "kill for the command": ({ root }) => send("SIGTERM", root),
  timeout: ({ tool }) => send("SIGALRM", statOf(tool).parent),
  "a lost terminal": ({ terminal }) => terminal.hangUp(),
  "a supervisor": async ({ tool, others }) => send("SIGTERM", tool, ...(await others())),
  "a supervisor that reaches the tool last": async (job) => toolLast(job, "SIGTERM", await job.others()),
};

describe.runIf(hasScript && process.platform === "linux")("lock", () => {
  it.each(Object.entries(SENDERS))("%s ends each kind of job before its lock is free", async (sender, cancel) => {
    const jobs = Object.entries(JOBS).map(async ([kind, script]) => {
      const job = await start(script, ...(sender === "timeout" ? ["timeout", "1h"] : []));
      await cancel(job);
      await job.untilFree();
      expect(runs(job.step), kind).toBe(false);
      if (kind !== "a plain command") return;
      expect(job.textOf("signals")).toMatch(/^\w+\n$/);
      expect(job.textOf("cleaned")).toBe("done\n");
    });
    await Promise.all(jobs);
  });

  it("Ctrl-C reaches a command that has left the tool's group", async () => {
    const job = await start("exec timeout 1h sh ../step.sh");
    await job.terminal.answer("", "\x03");
    await job.untilFree();
    expect([runs(job.step), job.textOf("signals")]).toEqual([false, expect.stringMatching(/^INT/)]);
  });

  it("a job that ignores a hangup keeps its step with its own group", async () => {
    const job = await start("trap '' HUP; timeout 1h sh ../step.sh; :");
    await hangUpGroup(job);
    send("SIGTERM", job.tool);
    await until("the step has a signal", () => job.textOf("signals") || undefined);
    send("SIGKILL", job.step);
    await job.untilFree();
    expect(job.textOf("signals")).not.toContain("HUP");
  });

  it("a clean-up with its own group is spared, even if it begins long before the tool gets its turn", async () => {
    const job = await start(`trap 'timeout 1h sh ../clean-up.sh; exit 1' TERM; echo $$ >step; sleep 999 & wait`);
    send("SIGSTOP", job.tool);
    send("SIGTERM", -job.tool);
    await until("the clean-up runs", () => job.textOf("cleaning") || undefined);
    send("SIGCONT", job.tool, statOf(job.tool).parent);
    await job.untilFree();
    expect(job.textOf("cleaned")).toBe("done\n");
  });

  it("the first kill after a hangup under nohup ends the job", async () => {
    const job = await start("trap '' HUP; sh ../step.sh & wait", "nohup");
    await hangUpGroup(job);
    send("SIGTERM", job.tool);
    await job.untilFree();
    expect(job.textOf("signals")).toBe("TERM\n");
  });

  it("a process that outlasts SIGTERM is named, and keeps the lock", async () => {
    const job = await start(`sh -c "trap '' TERM; echo \\$\\$ >step; exec sleep 999" & wait`);
    send("SIGTERM", job.tool);
    await job.terminal.waitFor(`until these processes have ended: ${job.step} (sleep).`);
    expect(await job.isHeld()).toBe(true);
    send("SIGKILL", job.step);
    await job.untilFree();
  });

  it("a job that ends by itself releases its lock, and its daemon gets no signal", async () => {
    const job = await start("(setsid sh ../step.sh &); read line; exit 3");
    await job.terminal.answer("", "\n");
    await job.untilFree();
    expect([runs(job.step), job.textOf("signals")]).toEqual([true, ""]);
    send("SIGKILL", job.step);
    expect(await job.terminal.end()).toBe(3);
  });
});

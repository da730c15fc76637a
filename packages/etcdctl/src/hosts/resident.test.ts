// Both ends of the calls, in this process. The host's programs are real, and its tools echo their calls.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { Readable } from "node:stream";
import { type Io, OWN_VERSION, RESIDENT_ARGUMENT } from "@etcd-ts/cli";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { runResident } from "../agent/resident.ts";
import { execute } from "./execute.ts";
import { Host, type Launcher, shell, WITH_VARIABLE } from "./network.ts";
import { Resident } from "./resident.ts";
import { HostError } from "./steps.ts";

/** Greets with the release in `$0`, replies with the call itself, and exits at the word `crash`. */
const ETCDUTL = `printf '{"release":"%s"}\\n' "$(cat "$0")"
while read -r line; do
  case $line in '') continue ;; *crash*) echo gone >&2; exit 3 ;; esac
  out=$(printf %s "\${line#*,}" | tr -d '"')
  printf '%s,"code":0,"stderr":"","stdout":"%s","length":%s}\\n' "\${line%%,*}" "$out" \${#out}
done`;

async function echoEtcdctl({ argv, env, out }: Io): Promise<number> {
  out.write([...argv, env["LOGIN"], env["GIVEN"]].join());
  return 0;
}

async function startHost() {
  const folder = fs.mkdtempDisposableSync(path.join(os.tmpdir(), "resident-"));
  const releaseFile = path.join(folder.path, "release");
  fs.writeFileSync(releaseFile, OWN_VERSION);
  const tools = { etcdctl: ["ctl"], etcdutl: ["env", "ONLY_FOR_TOOLS=1", "sh", "-c", ETCDUTL, releaseFile] };
  const sessions: string[] = [];
  const ends: Promise<number>[] = [];
  /** Changes what the tools print. */
  const noise = { mix: (text: string): string => text };
  let loss = Promise.withResolvers<never>();

  const ssh: Launcher = async ([program = "", ...argv], options = {}) => {
    sessions.push(program);
    if (argv[0] !== RESIDENT_ARGUMENT) return execute([program, ...argv], options);
    let stderr = "";
    const io = {
      argv,
      env: { PATH: process.env["PATH"], ONLY_FOR_TOOLS: "1", GIVEN: "given" },
      input: { pieces: () => options.input },
      out: { write: (text: string) => options.output?.writable && options.output.write(noise.mix(text)) },
      err: { write: (text: string) => (stderr += text) },
      treatOutputAs() {},
    };
    ends.push(runResident(io as unknown as Io, echoEtcdctl));
    loss = Promise.withResolvers();
    return { code: await Promise.race([ends.at(-1)!, loss.promise]), stdout: "", stderr };
  };

  const resident = new Resident("a", ssh);
  const interruption = new AbortController();
  const host = new Host("a", Object.assign(resident.launch, { resident }), interruption.signal);
  onTestFinished(() => {
    resident.stop();
    folder.remove();
  });
  expect(await host.startTools(tools)).toBeUndefined();
  const lose = (): void => loss.reject(new HostError("the connection is lost"));
  return { host, resident, noise, tools, sessions, ends, lose, interruption, releaseFile, folder: folder.path };
}

describe.runIf(process.platform === "linux")("the resident tools", () => {
  it("run programs and both tools on one session, and a stream on another", async () => {
    const { host, tools, sessions } = await startHost();
    const text = "ü\u2028'\n".repeat(20_000);
    expect(await host.run(shell("cat; echo no >&2; exit 3"), [text])).toEqual({
      code: 3,
      stdout: text,
      stderr: "no\n",
    });
    expect((await host.run(["/no-such-program"])).code).toBe(127);
    expect((await host.run(["flock", "/work", ...tools.etcdutl, "defrag"])).stdout).toMatch(/\[defrag\].*lock:\/work/);
    expect((await host.run(["ctl", "get"])).stdout).toBe("get,,given");
    expect((await host.run(["cat"], Readable.from(["piece"]))).stdout).toBe("piece");
    expect(sessions).toEqual(["ctl", "cat"]);
  });

  it("give a call's variables to no other call, and their own to no program", async () => {
    const { host } = await startHost();
    const words = [...WITH_VARIABLE, "env", "-u", "OTHER", "-u", "GIVEN", "ctl", "get"];
    expect((await host.run(words, ["LOGIN=root:a=b\n"])).stdout).toBe("get,root:a=b,");
    expect((await host.run(["ctl", "get"])).stdout).toBe("get,,given");
    expect((await host.run(shell('echo "$GIVEN,$LOGIN,$ONLY_FOR_TOOLS"'))).stdout).toBe("given,,\n");
  });

  it("do not let a killed program pass for the answer no, and outlive a crash of etcdutl", async () => {
    const { host, tools } = await startHost();
    await expect(host.succeeds(shell("kill -9 $$"))).rejects.toThrow("sh has crashed on a");
    const [crashed, next] = await Promise.all(["crash", "next"].map((word) => host.run([...tools.etcdutl, word])));
    expect([crashed, next?.code]).toEqual([{ code: 3, stdout: "", stderr: "gone\n" }, 0]);
  });

  it("finish a job after a lost connection, and start anew for the next call", async () => {
    const { host, sessions, ends, lose, folder } = await startHost();
    await host.must(["mkfifo", `${folder}/go`], "");
    const job = host.run(shell('cat "$1/go" >"$1/done"', folder));
    const go = await fs.promises.open(`${folder}/go`, "w");
    lose();
    await expect(job).rejects.toThrow("the connection is lost");

    expect((await host.run(["ctl", "get"])).code).toBe(0);
    await go.writeFile("whole").finally(() => go.close());
    expect([await ends[0], fs.readFileSync(`${folder}/done`, "utf8"), sessions]).toEqual([0, "whole", ["ctl", "ctl"]]);
  });

  it("refuse another release after a lost connection, but still run the host's programs", async () => {
    const { host, lose, releaseFile } = await startHost();
    fs.writeFileSync(releaseFile, "99.0.0");
    lose();
    await expect(host.run(["true"])).rejects.toThrow("the connection is lost");
    await expect(host.run(["ctl", "get"])).rejects.toThrow("of the tools no longer runs on a");
    expect(await host.succeeds(["true"])).toBe(true);
  });

  it("stop waiting at Ctrl-C, and still run the clean-up", async () => {
    const { host, interruption, folder } = await startHost();
    await host.must(["mkfifo", `${folder}/go`], "");
    const job = host.run(["cat", `${folder}/go`]);
    await using _go = await fs.promises.open(`${folder}/go`, "w");
    interruption.abort("SIGINT");
    await expect(job).rejects.toBe("SIGINT");
    expect(await host.uninterrupted.succeeds(["true"])).toBe(true);
  });

  it("reply beside a job that prints without a line break, and fail a call whose reply it has torn", async () => {
    const { host, noise } = await startHost();
    noise.mix = (text) => `{}\nwelcome${text}`;
    expect((await host.run(["echo", "whole"])).stdout).toBe("whole\n");
    for (const printed of ["welcome", "welcome\n"]) {
      noise.mix = (text) => text.replace("who", `who${printed}`);
      await expect(host.run(["echo", "whole"])).rejects.toThrow("other output has garbled a reply from a");
    }
  });

  it("report the progress of a program that reads, and none while it hangs", async () => {
    vi.useFakeTimers({ toFake: ["setInterval"] });
    onTestFinished(() => void vi.useRealTimers());
    const { host, resident, folder } = await startHost();
    await host.must(["mkfifo", `${folder}/data`], "");
    const onProgress = vi.fn();
    const job = resident.launch(["cksum", `${folder}/data`], { onProgress });
    const hasProgress = async (): Promise<boolean> => {
      onProgress.mockClear();
      vi.advanceTimersByTime(2_000);
      // Its reply follows any report.
      await host.run(["true"]);
      return onProgress.mock.calls.length > 0;
    };

    const data = await fs.promises.open(`${folder}/data`, "w");
    await hasProgress();
    expect(await hasProgress()).toBe(false);
    await data.writeFile(Buffer.alloc(2 ** 21));
    expect(await hasProgress()).toBe(true);
    await data.close();
    expect((await job).code).toBe(0);
  });

  it("end when their caller has fallen silent", async () => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
    onTestFinished(() => void vi.useRealTimers());
    const { ends } = await startHost();
    await vi.advanceTimersByTimeAsync(120_000);
    expect(await ends[0]).toBe(0);
  });
});

/** A stopped process accepts connections and answers nothing, as etcd does while it starts. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { expect, it } from "vitest";
import { cleanEnvironment, Member, must, ourBin, temporaryFolder, until } from "../harness/processes.ts";

it("snapshot save waits for a member that does not serve yet, also to log in", async () => {
  using folder = temporaryFolder("save-busy");
  await using member = await Member.start({ dataDir: path.join(folder.path, "data"), flags: ["--bcrypt-cost=4"] });
  const at = `--endpoints=${member.endpoint}`;
  await must("etcdctl", [at, "user", "add", "root:secret"]);
  member.process.kill("SIGSTOP");
  const saves = [[], ["--user=root:secret"]].map((flags, i) => {
    const words = [at, ...flags, "snapshot", "save", path.join(folder.path, `${i}.db`)];
    const child = spawn(path.join(ourBin, "etcdctl"), words, { env: cleanEnvironment({}) });
    const save = { child, err: "", ended: once(child, "close") };
    child.stderr.on("data", (piece) => {
      save.err += piece;
    });
    return save;
  });
  await until("both wait", () =>
    saves.every(({ child, err }) => err.includes("does not serve") || child.exitCode !== null),
  );
  member.process.kill("SIGCONT");
  for (const save of saves) expect((await save.ended)[0], save.err).toBe(0);
});

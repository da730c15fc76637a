import path from "node:path";
import { expect, it } from "vitest";
import { followAdvice, runInstalled } from "../harness/advice.ts";
import { Member, must, temporaryFolder } from "../harness/processes.ts";

it("printed commands restore the users of their restore point, also after a later base with the same revision", async () => {
  using folder = temporaryFolder("print-commands");
  const at = (name: string) => path.join(folder.path, name);
  await using member = await Member.start({ dataDir: at("data"), flags: ["--bcrypt-cost=4"] });
  const ctl = (...words: string[]) =>
    must("etcdctl", [`--endpoints=${member.endpoint}`, "--command-timeout=60s", ...words]);
  await ctl("user", "add", "app:secret");
  await ctl("put", "k", "v");
  await ctl("backup", "run", at("repository"), "--once");
  const all = ["--all", "--initial-cluster=default=http://localhost:2380", `--data-dir=${at("restored")}`];
  const { stdout } = await runInstalled("etcdutl", [
    "snapshot",
    "restore",
    at("repository"),
    ...all,
    "--print-commands",
  ]);
  await ctl("user", "delete", "app");
  await ctl("backup", "run", at("repository"), "--once");
  await followAdvice([`set -e\n${stdout}`], {
    async check() {
      await using restored = await Member.start({ dataDir: at("restored") });
      expect(await must("etcdctl", [`--endpoints=${restored.endpoint}`, "user", "list"])).toBe("app\n");
    },
  });
});

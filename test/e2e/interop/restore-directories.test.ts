/** What a restore finds out about the directories of the real etcd: those of a running member, and copies of them. */
import { execFileSync, spawnSync } from "node:child_process";
import fs from "node:fs";
import { describe, expect, it } from "vitest";
import { followAdvice, runInstalled } from "../harness/advice.ts";
import { allocateMembers, launchAt } from "../harness/cluster.ts";
import { type Member, must, ourBin, realBin, temporaryFolder } from "../harness/processes.ts";

const NAMESPACES = ["--map-root-user", "--mount", "--pid", "--kill-child", "--mount-proc"];
const hasNamespaces = spawnSync("unshare", [...NAMESPACES, "true"]).status === 0;

/** One member in `m0.etcd`, and the programs for it. */
async function machine(bin = realBin!) {
  const folder = temporaryFolder("restore-directories");
  const cwd = fs.realpathSync(folder.path);
  const config = (await allocateMembers(cwd, [bin]))[0]!;
  let member: Member | undefined;
  const ctl = (...words: string[]) =>
    must("etcdctl", [`--endpoints=${member?.endpoint}`, "--command-timeout=60s", ...words], { bin: realBin!, cwd });
  return {
    cwd,
    ctl,
    sh: (line: string) => execFileSync("sh", ["-ec", line], { cwd }),
    restore: (...words: string[]) => runInstalled("etcdutl", ["snapshot", "restore", ...words], { cwd }),
    value: async () => (await ctl("get", "key", "--print-value-only")).trim(),
    async start(flags: string[] = [], own = bin) {
      member = await launchAt({ ...config, bin: own }, [config], flags);
      await member.ready();
      return member;
    },
    async save() {
      await ctl("put", "key", "saved");
      await ctl("snapshot", "save", "s.db");
      await ctl("put", "key", "broken");
    },
    async [Symbol.asyncDispose]() {
      await member?.kill();
      folder[Symbol.dispose]();
    },
  };
}

describe.skipIf(!realBin || process.platform !== "linux")("beside the real etcd", () => {
  it.skipIf(!hasNamespaces)("a dry run prints the host's paths of a member in a container", async () => {
    await using m = await machine();
    m.sh("mkdir bin inside 'host volume'");
    const inner = `mount --bind "host volume" inside && exec ${realBin}/etcd "$@"`;
    const script = `#!/bin/sh\nexec unshare ${NAMESPACES.join(" ")} sh -c '${inner}' sh "$@"\n`;
    fs.writeFileSync(`${m.cwd}/bin/etcd`, script, { mode: 0o755 });
    const start = () => m.start(["--data-dir=inside/data", "--wal-dir=inside/wal"], `${m.cwd}/bin`);
    const member = await start();
    await m.save();

    const { code, stderr } = await m.restore("s.db", "--data-dir=inside/data", "--replace", "--dry-run");
    expect([code, stderr]).toEqual([0, expect.stringContaining(`uses ${m.cwd}/host volume/data,`)]);
    expect(await followAdvice(stderr, { cwd: m.cwd })).not.toContain("Warning");

    m.sh("mv 'host volume' aside");
    const moved = await m.restore("s.db", "--data-dir=host volume/data", "--replace", "--dry-run");
    expect(moved.stderr).toMatch(
      /aside\/data,.*Keep your command if .*another cluster.*you have moved that directory/s,
    );
    m.sh("mv aside 'host volume'");

    await member.kill();
    await followAdvice(stderr, { cwd: m.cwd, values: { " --dry-run": "" }, check: start });
    expect(await m.value()).toBe("saved");
  });

  it.each([
    ["etcd", realBin!],
    ["etcd-ts", ourBin],
  ])("a dry run beside %s warns of a copy, but not of a link or of another cluster", async (_, bin) => {
    await using m = await machine(bin);
    await using events = await machine();
    const [member] = await Promise.all([m.start(), events.start()]);
    await m.save();
    const dryRun = async (dir: string) => (await m.restore("s.db", "--data-dir", dir, "--replace", "--dry-run")).stderr;
    m.sh("ln -s m0.etcd link; cp -al m0.etcd copy");
    expect(await dryRun("link")).not.toContain("Warning");
    expect(await dryRun("copy")).toContain(`uses ${m.cwd}/m0.etcd,`);
    await member.stop();
    expect(await dryRun("m0.etcd")).not.toContain("Warning");
  });

  it("a restore takes a directory that etcd's tool has restored, and says to unpack an archive", async () => {
    await using m = await machine();
    const member = await m.start(["--backend-batch-interval=1h"]);
    await m.save();
    await member.kill();
    await must("etcdutl", ["snapshot", "restore", "s.db", "--data-dir=unused"], { bin: realBin!, cwd: m.cwd });
    for (const dir of ["m0.etcd", "unused"]) {
      m.sh(`tar cf a.tar --exclude '*.tmp' ${dir}`);
      expect(await m.restore("a.tar", "--data-dir=new")).toMatchObject({
        code: 1,
        stderr: expect.stringContaining("unpack"),
      });
    }
    expect(await m.restore("unused", "--data-dir=m0.etcd", "--replace")).toMatchObject({ code: 0 });
    await m.start();
    expect(await m.value()).toBe("saved");
  });

  it("a restore warns of a --wal-dir that is older than the database", async () => {
    await using m = await machine();
    const member = await m.start(["--wal-dir=wal"]);
    m.sh("cp -r wal copy");
    await m.save();
    await member.stop();
    const dryRun = (dir: string) => m.restore("s.db", "--data-dir=m0.etcd", "--wal-dir", dir, "--replace", "--dry-run");
    expect((await dryRun("copy")).stderr).toContain("may be a copy");
    expect((await dryRun("wal")).stderr).not.toContain("Warning");
  });

  it("a copy over the copy from before a restore gives the keys of the restored cluster", async () => {
    await using m = await machine();
    const old = await m.start(["--snapshot-count=20"]);
    await m.save();
    const large = { bin: realBin!, stdin: "x".repeat(1.4e6) };
    for (let i = 0; i < 48; i++) await must("etcdctl", [`--endpoints=${old.endpoint}`, "put", "large"], large);
    await m.ctl("del", "key");
    await old.stop();
    m.sh("cp -a m0.etcd/member/. backup");
    await m.restore("s.db", "--data-dir=m0.etcd", "--replace");
    const restored = await m.start(["--backend-batch-interval=1h"]);
    await m.ctl("put", "key", "only in the WAL");
    await restored.kill();
    m.sh("cp -a m0.etcd/member/. backup");

    const { code, stderr } = await m.restore("backup", "--data-dir=m0.etcd", "--replace");
    expect([code, stderr]).toEqual([0, expect.stringMatching(/not used.*wal\/0{15}1-.*\.snap/s)]);
    await m.start();
    expect(await m.value()).toBe("only in the WAL");
  });
});

/** `snapshot restore --replace` beside running members, and on a volume of its own. */
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import { expect, it } from "vitest";
import { commandInNamespace } from "../../../packages/server/src/storage/testing/namespaces.ts";
import { Member, must, ourBin, realBin, run, temporaryFolder, until } from "../harness/processes.ts";
import { hasSmallDisks } from "../harness/small-disk.ts";

it.for([
  ["etcd-ts", ourBin],
  ["etcd", realBin],
])("%s serves the snapshot after a restore in place with --wal-dir", async ([, bin], { skip }) => {
  if (!bin) return skip();
  using folder = temporaryFolder("in-place");
  const [file, dataDir, log] = [`${folder.path}/s.db`, `${folder.path}/data`, `--wal-dir=${folder.path}/log`];
  const replace = (...more: string[]) =>
    run("etcdutl", ["snapshot", "restore", file, `--data-dir=${dataDir}`, log, "--replace", ...more]);
  await using old = await Member.start({ bin, dataDir, flags: [log] });
  for (const words of [
    ["put", "k", "saved"],
    ["snapshot", "save", file],
    ["put", "k", "later"],
  ])
    await must("etcdctl", [`--endpoints=${old.endpoint}`, ...words]);
  expect(await replace()).toMatchObject({ code: 1, stderr: expect.stringContaining("Stop etcd first") });
  expect(await replace("--dry-run", "--timeout=1h")).toMatchObject({ code: 0 });
  expect(fs.readdirSync(dataDir)).toEqual(["member"]);
  await old.kill();
  if (bin === ourBin) {
    // As after a kill in the middle of the exchange.
    for (const name of ["restoring/1/member/snap", "replaced-1"])
      fs.mkdirSync(`${dataDir}/member.${name}`, { recursive: true });
    fs.renameSync(`${dataDir}/member/snap`, `${dataDir}/member.replaced-1/snap`);
    await using early = await Member.launch({ bin, dataDir, flags: [log] });
    await until("it refuses to start", () => !early.isRunning && early.log.includes("run that command again"));
  }
  expect(await replace()).toMatchObject({ code: 0 });
  await using restored = await Member.start({ bin, dataDir, flags: [log] });
  expect(await must("etcdctl", [`--endpoints=${restored.endpoint}`, "get", "k"])).toBe("k\nsaved\n");
});

it.skipIf(!hasSmallDisks)(
  "a restore in place works on a mount point below a read-only parent, once that has room",
  async () => {
    using folder = temporaryFolder("in-place");
    await using member = await Member.start({ dataDir: `${folder.path}/source` });
    await must("etcdctl", [`--endpoints=${member.endpoint}`, "snapshot", "save", `${folder.path}/s.db`]);
    const script = `
    mkdir parent && mount -t tmpfs tmpfs parent && mkdir parent/data && mount -o remount,ro parent
    mount -t tmpfs -o size=2m tmpfs parent/data
    restore() { "$0" snapshot restore s.db --data-dir parent/data "$@" 2>&1; }
    restore > /dev/null
    cat /dev/zero > parent/data/filler 2> /dev/null || restore --replace || ls parent/data
    rm parent/data/filler && mount -o remount,size=130m parent/data
    restore --replace
    "$0" verify --data-dir parent/data`;
    const [command = "", ...args] = commandInNamespace("mount") ?? [];
    const output = execFileSync(command, [...args, "sh", "-ec", script, `${ourBin}/etcdutl`], { cwd: folder.path });
    expect(`${output}`).toMatch(
      /^Error: not enough space.*\nFree space.*(?:\n .*)+\nfiller\nmember\n[^$]*is in parent.data.member.replaced[^$]*clean/,
    );
  },
);

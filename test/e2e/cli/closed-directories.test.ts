/** The offline commands on a distribution's layout: the member is one level down, and only etcd's user may enter. */
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { ctl } from "../harness/cluster.ts";
import { Member, repoRoot, runFile, temporaryFolder } from "../harness/processes.ts";

const folder = temporaryFolder("closed");
const cwd = folder.path;
const isRoot = process.getuid?.() === 0;
const WITHOUT_RIGHTS = isRoot ? ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] : [];
const RESTORE = "snapshot restore s.db --replace --dry-run --data-dir";

function utl(line: string): ReturnType<typeof runFile> {
  const [program = "", ...words] = [...WITHOUT_RIGHTS, process.execPath, `${repoRoot}/bin/etcdutl`, ...line.split(" ")];
  return runFile(program, words, { cwd });
}

async function withClosed(dir: string, line: string): ReturnType<typeof runFile> {
  const file = path.join(cwd, dir);
  const { mode, uid, gid } = fs.statSync(file);
  fs.chmodSync(file, 0);
  if (isRoot) fs.chownSync(file, 41001, 41001);
  try {
    return await utl(line);
  } finally {
    fs.chownSync(file, uid, gid);
    fs.chmodSync(file, mode);
  }
}

beforeAll(async () => {
  fs.mkdirSync(`${cwd}/etcd`);
  await using member = await Member.start({ dataDir: `${cwd}/etcd/default` });
  await ctl(member, "put", "key", "1");
  await ctl(member, "snapshot", "save", `${cwd}/s.db`);
  await member.stop();
  for (const dir of ["other", "etcd/lost+found", "etcd/default/member.replaced-1/snap"])
    fs.mkdirSync(`${cwd}/${dir}`, { recursive: true });
});
afterAll(() => folder[Symbol.dispose]());

it.each([
  ["etcd", `${RESTORE} etcd/default`],
  ["etcd/default/member/snap", `${RESTORE} etcd/default`],
  ["etcd/default/member/wal", `${RESTORE} etcd/default`],
  ["etcd/default/member/wal", "verify etcd/default"],
  ["etcd/default/member/wal", "get etcd/default key"],
  ["etcd", "snapshot restore s.db --data-dir etcd/new"],
  ["etcd", "backup --data-dir etcd/default --backup-dir copy"],
  ["other", "snapshot save other/below/s.db --data-dir etcd/default"],
  ["other", "get other key --to-time 1h"],
])("with %s closed, `%s` fails for lack of rights", { tags: ["slow"] }, async (dir, line) => {
  const { code, stdout, stderr } = await withClosed(dir, line);
  expect({ code, stdout }).toEqual({ code: 1, stdout: "" });
  expect(stderr).toMatch(/permission denied|could not be read/);
  if (isRoot) expect(stderr).toContain("sudo -u '#41001'");
});

it.each([
  ["etcd/default/member.replaced-1", `${RESTORE} etcd/default`, /^(?!.*denied)/s],
  ["etcd/default/member.replaced-1", "salvage etcd/default --dry-run", /^(?!.*denied)/s],
  ["etcd/default", `${RESTORE} etcd`, /unknown whether there is a member in etcd\/default\./],
])("with %s closed, `%s` still works", { tags: ["slow"] }, async (dir, line, remark) => {
  const { code, stderr } = await withClosed(dir, line);
  expect(code, stderr).toBe(0);
  expect(stderr).toMatch(remark);
});

it.each([
  "inspect",
  "verify",
  "salvage --dry-run",
  "ls",
  "defrag --data-dir",
  "migrate --target-version 3.6 --data-dir",
  "backup --backup-dir copy --data-dir",
  "snapshot save copy.db --data-dir",
  "snapshot status",
])("`%s` names the data directory below the given one, and does not use it", { tags: ["slow"] }, async (line) => {
  const { code, stderr } = await withClosed("etcd/lost+found", `${line} etcd`);
  expect(code).not.toBe(0);
  expect(stderr.match(/To use a data directory below etcd, name that: etcd\/default/g)).toHaveLength(1);
  expect(stderr).not.toContain("lost+found");
});

it("salvage names the data directory below one whose own member is empty", { tags: ["slow"] }, async () => {
  for (const dir of ["member", "default/member/snap"]) fs.mkdirSync(`${cwd}/failed/${dir}`, { recursive: true });
  expect((await utl("salvage --dry-run failed")).stderr).toContain("name that: failed/default");
});

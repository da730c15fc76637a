/** The offline commands as a user who is not the owner of the member, as in a pod with `fsGroup`. */
import { execFileSync, spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { ctl } from "../harness/cluster.ts";
import { Member, realBin, repoRoot, runFile, temporaryFolder } from "../harness/processes.ts";

const [OWNER, OTHER, GROUP] = [41001, 41000, 41001];

it.skipIf(!realBin || process.getuid?.() !== 0)(
  "a member of the group runs each command, and etcd's user goes on",
  async ({ skip }) => {
    using folder = temporaryFolder("other-user");
    const cwd = folder.path;
    const dataDir = `${cwd}/data`;
    fs.chmodSync(cwd, 0o777);
    // Other users may be unable to enter the folders of the programs, so these are mounted where they can.
    const mounts = { checkout: repoRoot, node: path.dirname(process.execPath), real: realBin };
    for (const name of Object.keys(mounts)) fs.mkdirSync(`${cwd}/${name}`);
    const mount = Object.entries(mounts).map(([name, dir]) => `mount --bind -o ro "${dir}" ${name} && `);
    const as = (uid: number, program: string): string =>
      `#!/bin/sh\nexec unshare --mount sh -c '${mount.join("")}exec setpriv --reuid=${uid} --regid=${uid} --groups=${GROUP} ${program} "$@"' sh "$@"\n`;
    fs.writeFileSync(`${cwd}/etcd`, as(OWNER, "real/etcd"), { mode: 0o755 });
    fs.writeFileSync(`${cwd}/etcdutl`, as(OTHER, "node/node checkout/bin/etcdutl"), { mode: 0o755 });
    fs.writeFileSync(`${cwd}/node-of-other`, as(OTHER, "node/node"), { mode: 0o755 });
    const { stderr: ofNode } = await runFile(`${cwd}/node-of-other`, ["--version"], { cwd });
    skip(ofNode.includes("shared libraries"), "this Node finds its shared libraries only from its own folder");
    const utl = (...words: string[]) => runFile(`${cwd}/etcdutl`, words, { cwd });
    const allowGroup = (rights: string) => execFileSync("chmod", ["-R", `g+${rights}`, dataDir]);
    const expectServed = async (): Promise<void> => {
      await using member = await Member.start({ bin: cwd, dataDir });
      expect(await ctl(member, "get", "key")).toBe("key\nkept\n");
      await ctl(member, "put", "other", "1");
      await member.stop();
    };
    {
      await using member = await Member.start({ bin: cwd, dataDir });
      await ctl(member, "put", "key", "kept");
      await member.stop();
    }
    fs.writeFileSync(`${cwd}/etcdutl-of-owner`, as(OWNER, "node/node checkout/bin/etcdutl"), { mode: 0o755 });
    for (const ofRoot of ["member/snap/db", "member"]) {
      execFileSync("chown", ["-R", "0:0", `${dataDir}/${ofRoot}`]);
      const { stderr } = await runFile(`${cwd}/etcdutl-of-owner`, ["verify", "data"], { cwd });
      expect(stderr).toContain("run as root: chown ");
      execFileSync("sh", ["-c", stderr.split("run as root: ")[1] ?? "false"]);
      await expectServed();
    }
    const advice = new RegExp(`belongs to user ${OWNER} .* --user ${OWNER}:${OWNER}`);
    for (const command of ["verify", "defrag"]) expect((await utl(command, "--data-dir=data")).stderr).toMatch(advice);
    allowGroup("rX");
    execFileSync("find", [dataDir, "-type", "d", "-exec", "chmod", "g+w", "{}", "+"]);
    expect((await utl("defrag", "--data-dir=data")).stderr, "the file would be lost to its owner").toMatch(advice);

    allowGroup("rwX");
    execFileSync("chgrp", ["-R", String(OTHER), dataDir]);
    expect((await utl("defrag", "--data-dir=data")).stderr, "the owner is not in that group").toMatch(
      /new owner.*\n.*--user/,
    );
    const expectMigrates = async (): Promise<void> => {
      for (const version of ["3.6", "3.5"])
        expect(await utl("migrate", `--target-version=${version}`, "--data-dir=data")).toMatchObject({ code: 0 });
    };
    await expectMigrates();
    await expectServed();
    allowGroup("rwX");
    execFileSync("chown", ["-R", "0", dataDir]);
    expect(await utl("defrag", "--data-dir=data"), "root needs no group").toMatchObject({ code: 0 });
    execFileSync("chown", ["-R", `${OWNER}:${GROUP}`, dataDir]);
    for (const line of [
      "snapshot save s.db",
      "defrag",
      "migrate --target-version=3.6",
      "migrate --target-version=3.5",
      "migrate --to=lmdb",
      "migrate --to=bbolt",
    ])
      expect(await utl(...line.split(" "), "--data-dir=data"), line).toMatchObject({ code: 0 });
    const unshared = execFileSync("find", [dataDir, "-type", "f", "!", "-perm", "-g+rw"], { encoding: "utf8" });
    expect(unshared, "the database is no longer the owner's").toBe("");
    await expectServed();
    allowGroup("rwX");
    const restore = () => utl("snapshot", "restore", "s.db", "--data-dir=data", "--replace");
    expect(await restore()).toMatchObject({ code: 0, stdout: expect.not.stringContaining("chown") });
    await expectServed();

    allowGroup("rwX");
    execFileSync("chown", ["-R", `${OWNER}:${OTHER}`, dataDir]);
    const expectRestoresWithChown = async (): Promise<void> => {
      const [chown = "false"] = /chown .*/.exec((await restore()).stdout) ?? [];
      execFileSync("sh", ["-c", chown], { cwd });
      await expectServed();
    };
    await expectRestoresWithChown();

    skip(spawnSync("setfacl", ["--version"]).error !== undefined, "the rest needs setfacl");
    const allowByAcl = (owner: string): void => {
      execFileSync("chown", ["-R", owner, dataDir]);
      execFileSync("setfacl", ["-R", "-m", `u:${OTHER}:rwX`, dataDir]);
    };
    allowByAcl(`${OWNER}:0`);
    expect((await utl("defrag", "--data-dir=data")).stderr).toMatch(/new owner.*\n.*--user/);
    await expectMigrates();
    await expectServed();
    allowByAcl(`${OWNER}:0`);
    await expectRestoresWithChown();
    allowByAcl("0:0");
    await expectMigrates();
    expect(await utl("defrag", "--data-dir=data")).toMatchObject({ code: 0 });
  },
  240_000,
);

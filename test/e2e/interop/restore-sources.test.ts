/** Restores the real etcd from what operators have in place of a local snapshot, with the manual's commands. */
import { execFileSync } from "node:child_process";
import * as s3 from "@aws-sdk/client-s3";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { hasMinio, type Minio, s3Env, startMinio } from "../backup/s3-services.ts";
import { followAdvice } from "../harness/advice.ts";
import { allocateMembers, launchAt, type MemberConfig } from "../harness/cluster.ts";
import { httpRequest, type Member, must, realBin, run, temporaryFolder } from "../harness/processes.ts";

const RESTORE = { page: "docs/operating/restore-cluster.md" };
const ADDRESS = "s3://backups/snapshots/backup.db.gz";

describe.skipIf(!realBin || !hasMinio)("three members of the real etcd", () => {
  const folder = temporaryFolder("restore-sources");
  const cwd = folder.path;
  let configs: MemberConfig[];
  let members: Member[] = [];
  let minio: Minio;
  let env: Record<string, string>;

  const stock = (at: number, ...words: string[]): Promise<string> =>
    must("etcdctl", [`--endpoints=${members[at]!.endpoint}`, "--command-timeout=60s", "--dial-timeout=60s", ...words], {
      bin: realBin!,
    });
  const kill = (): Promise<unknown> => Promise.all(members.map((member) => member.kill()));

  async function start(): Promise<void> {
    // With this interval, the last writes of a killed member are only in its WAL.
    const flags = ["--backend-batch-interval=1h", "--enable-v2", "--bcrypt-cost=4"];
    members = await Promise.all(configs.map((config) => launchAt(config, configs, flags)));
    await Promise.all(members.map((member) => member.ready()));
  }

  const dryRun = (only: RegExp): Promise<string> =>
    followAdvice(RESTORE, { only, cwd, env, values: { "/var/lib/etcd": "m0.etcd", "/root/etcd-copy": "copy" } });

  /** Takes steps 2 to 4, and returns what each member then serves. */
  async function restoreBy(plan: string): Promise<string[]> {
    await kill();
    const commands = plan.match(/^etcdutl.*/gm)!.map((line, i) => line.replace("m0.etcd", `m${i}.etcd`));
    await followAdvice(commands, { cwd, env, check: start });
    return Promise.all(members.map((_, i) => stock(i, "get", "key", "--print-value-only")));
  }

  beforeAll(async () => {
    configs = await allocateMembers(cwd, [realBin!, realBin!, realBin!]);
    minio = await startMinio(cwd);
    await start();
    env = { ...s3Env(minio.port), ETCDCTL_ENDPOINTS: members[0]!.endpoint };
  });

  afterAll(async () => {
    await kill();
    await minio?.[Symbol.asyncDispose]();
    folder[Symbol.dispose]();
  });

  it("are restored from a snapshot in a bucket", async () => {
    await stock(0, "put", "key", "in the bucket");
    await followAdvice({ page: "docs/operating/backup-s3.md" }, { only: /snapshots/, cwd, env });
    await stock(0, "put", "key", "wrong");

    const plan = await dryRun(/s3:/);
    expect(plan).not.toContain("Warning");
    expect(await restoreBy(plan)).toEqual(Array(3).fill("in the bucket\n"));
  });

  it("are restored from a `cp -r` of a killed member, with the writes of its WAL", async () => {
    await stock(1, "put", "key", "in the WAL");
    // A follower may answer before its own WAL has the write, but not before it has the previous one.
    await stock(1, "put", "later", "1");
    await members[1]!.kill();
    execFileSync("cp", ["-r", "m1.etcd", "copy"], { cwd });
    execFileSync("cp", ["copy/member/snap/db", "alone.db"], { cwd });
    expect(await must("etcdutl", ["get", "alone.db", "key"], { cwd })).not.toContain("in the WAL");
    expect((await run("etcdutl", ["salvage", "copy", "--output=s.db"], { cwd })).stdout).toContain("DATA_DIR");

    const plan = await dryRun(/etcd-copy/);
    expect(plan).not.toContain("Warning");
    expect(await restoreBy(plan)).toEqual(Array(3).fill("in the WAL\n"));
  });

  it("have a snapshot in a bucket that every command reads, and that needs only the right to that object", async () => {
    const only = async (Action: string): Promise<{ cwd: string; env: Record<string, string> }> => {
      const Statement = [{ Effect: "Allow", Action: [Action], Resource: ["arn:aws:s3:::backups/one.db"] }];
      return { cwd, env: { ...env, ...(await minio.loginWith({ Version: "2012-10-17", Statement })) } };
    };
    const one = "s3://backups/one.db";
    await must("etcdctl", ["snapshot", "save", one], await only("s3:PutObject"));
    const reader = await only("s3:GetObject");
    for (const words of [["snapshot", "status"], ["hashkv"], ["space"], ["salvage", "--dry-run"]])
      await must("etcdutl", [...words, one], reader);
    expect(await must("etcdctl", ["get", "key", `--from=${one}`], reader)).toContain("in the WAL");
    expect(await must("etcdutl", ["diff", ADDRESS, one, "--keys"], { cwd, env })).toContain("~ key");
    for (const words of [
      ["snapshot", "restore", one, "--rev=2"],
      ["ls", one, "--to-time=1h"],
      ["history", one, "key", "--since=1h"],
    ])
      expect((await run("etcdutl", words, reader)).stderr).toContain("requires a backup repository");

    await must("etcdutl", ["snapshot", "save", one, "--from=alone.db", `--s3-endpoint=${env["AWS_ENDPOINT_URL"]}`], {
      cwd,
      env,
    });
    expect(await must("etcdutl", ["get", one, "key"], reader)).toContain("in the bucket");
  });

  it("keep their repository and their last snapshot if a save fails", async () => {
    await must("etcdctl", ["backup", "run", "s3://backups/etcd", "--once"], { env });
    expect((await run("etcdctl", ["snapshot", "save", "s3://backups/etcd"], { env })).stderr).toContain(
      "is a backup repository",
    );
    expect((await run("etcdctl", ["snapshot", "save", ADDRESS, "--command-timeout=1ns"], { env })).code).toBe(5);

    expect(await must("etcdutl", ["get", ADDRESS, "key"], { env })).toContain("in the bucket");
    const request = { Bucket: "backups", Prefix: "snapshots/backup.db.gz" };
    expect((await minio.client.send(new s3.ListMultipartUploadsCommand(request))).Uploads ?? []).toEqual([]);
  });

  it("get a warning before a restore drops their v2 keys, their authentication or root's password", async () => {
    await httpRequest(`${members[0]!.clientUrl}/v2/keys/leader?value=a`, { method: "PUT" });
    await stock(0, "user", "add", "root:first");
    await stock(0, "auth", "enable");
    await stock(0, "--user=root:first", "snapshot", "save", `${cwd}/first.db`);
    expect(await dryRun(/s3:/)).toMatch(/off in the snapshot.*\n.*v2 API: "\/leader"/);

    const warnings = async (): Promise<string> =>
      (
        await run("etcdutl", ["snapshot", "restore", "first.db", "--data-dir=m0.etcd", "--replace", "--dry-run"], {
          cwd,
        })
      ).stderr;
    expect(await warnings()).not.toContain("password");
    await must("etcdctl", ["--user=root:first", "user", "passwd", "root", "--interactive=false"], {
      env,
      stdin: "second\n",
    });
    await members[0]!.stop();
    expect(await warnings()).toContain("password of root");
  });
});

/** The jobs on a Node in FIPS mode. `.ci/fips` prepares the configuration of OpenSSL that ETCD_TS_FIPS_CONF names. */
import fs from "node:fs";
import path from "node:path";
import { CreateBucketCommand, PutObjectLockConfigurationCommand } from "@aws-sdk/client-s3";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { hasMinio, s3Env, startMinio } from "../backup/s3-services.ts";
import { rsa, shaped } from "../harness/chains.ts";
import {
  freePort,
  Member,
  must,
  ourBin,
  type Program,
  realBin,
  run,
  runFile,
  temporaryFolder,
} from "../harness/processes.ts";

const fips = { OPENSSL_CONF: process.env["ETCD_TS_FIPS_CONF"] ?? "" };
const folder = temporaryFolder("fips");
const inFolder = (name: string): string => path.join(folder.path, name);
afterAll(() => folder[Symbol.dispose]());

describe.skipIf(!fips.OPENSSL_CONF)("in FIPS mode", () => {
  beforeAll(async () => {
    expect((await runFile(process.execPath, ["-p", "String(crypto.getFips())"], { env: fips })).stdout).toBe("1\n");
  });

  it.skipIf(!hasMinio || !realBin)(
    "etcd is saved to a bucket with Object Lock, restored in place and defragmented",
    async () => {
      await using minio = await startMinio(folder.path);
      await minio.client.send(new CreateBucketCommand({ Bucket: "locked", ObjectLockEnabledForBucket: true }));
      const lock = {
        ObjectLockEnabled: "Enabled",
        Rule: { DefaultRetention: { Mode: "GOVERNANCE", Days: 1 } },
      } as const;
      await minio.client.send(
        new PutObjectLockConfigurationCommand({ Bucket: "locked", ObjectLockConfiguration: lock }),
      );
      const options = { cwd: folder.path, env: { ...fips, ...s3Env(minio.port) } };
      const ctl = ({ endpoint }: Member, line: string) =>
        must("etcdctl", [`--endpoints=${endpoint}`, ...line.split(" ")], options);
      const start = () => Member.start({ dataDir: inFolder("real"), bin: realBin ?? ourBin });

      await using before = await start();
      await ctl(before, "put /shop/color blue");
      await ctl(before, "snapshot save s3://locked/nightly.db");
      await ctl(before, "backup run --once s3://locked/etcd");
      await ctl(before, "del /shop/color");
      expect(await ctl(before, "deletions")).toContain("/shop");
      await before.stop();

      await must("etcdutl", ["verify", "s3://locked/etcd"], options);
      await must("etcdutl", ["snapshot", "restore", "s3://locked/nightly.db", "--data-dir=real", "--replace"], options);
      await must("etcdutl", ["defrag", "--data-dir=real"], options);
      await using after = await start();
      expect(await ctl(after, "defrag")).toContain("Finished defragmenting");
      expect(await ctl(after, "get /shop/color --print-value-only")).toBe("blue\n");
    },
  );

  it.each([
    [1024, "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "pair.pem: the RSA key has 1024 bits, and FIPS mode requires 2048"],
    [2048, "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "FIPS mode allows none of the chosen cipher suites"],
  ])("a server with RSA-%i and %s says why it does not start", async (bits, suite, text) => {
    const { cert, key } = shaped({ leaf: { keys: rsa(bits) } });
    fs.writeFileSync(inFolder("pair.pem"), cert + key);
    const url = `--listen-peer-urls=https://127.0.0.1:${await freePort()}`;
    const flags = [url, "--peer-cert-file=pair.pem", "--peer-key-file=pair.pem", `--cipher-suites=${suite}`];
    await expect(Member.start({ dataDir: inFolder("refused"), flags, env: fips })).rejects.toThrow(text);
  });

  it("a job that needs age fails at its start, and names the mode and not the key", async () => {
    await using member = await Member.start({ dataDir: inFolder("own"), env: fips });
    const identity = await generateX25519Identity();
    fs.writeFileSync(inFolder("key"), identity);
    const backup = `etcdctl --endpoints=${member.endpoint} backup run`;
    const recipient = `--recipient=${await identityToRecipient(identity)}`;
    const attempt = (line: string, env: Record<string, string>) => {
      const [program, ...args] = line.split(" ");
      return run(program as Program, args, { cwd: folder.path, env });
    };
    expect((await attempt(`${backup} earlier --once ${recipient}`, {})).code).toBe(0);

    for (const line of [
      `${backup} new ${recipient}`,
      `${backup} earlier`,
      "etcdutl snapshot restore earlier --identity=key --data-dir=new",
    ]) {
      const { code, stderr } = await attempt(line, fips);
      expect([code, stderr]).toEqual([1, expect.stringMatching(/FIPS mode.*server-side encryption/)]);
      expect(fs.existsSync(inFolder("new"))).toBe(false);
    }
    expect((await attempt("etcdctl backup list earlier", fips)).code).toBe(0);
  });
});

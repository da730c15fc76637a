/** Own certificates that Go accepts, and the security level of OpenSSL may not. */
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { type Chain, rsa, shaped } from "../harness/chains.ts";
import { freePort, Member, must, ourBin, realBin, run, temporaryFolder } from "../harness/processes.ts";

const CLIENT = ["--cacert=ca.pem", "--cert=cert.pem", "--key=key.pem"];

async function stage(cwd: string, chain: Chain) {
  for (const [name, text] of Object.entries(chain)) fs.writeFileSync(path.join(cwd, `${name}.pem`), text);
  const clientPort = await freePort();
  const tlsPort = await freePort();
  const urls = `--listen-client-urls=http://127.0.0.1:${clientPort},https://127.0.0.1:${tlsPort}`;
  const flags = [urls, "--trusted-ca-file=ca.pem", "--cert-file=cert.pem", "--key-file=key.pem"];
  return {
    server: { dataDir: path.join(cwd, "d"), clientPort, flags },
    client: [`--endpoints=https://localhost:${tlsPort}`, ...CLIENT],
  };
}

it.each([
  ["only in the CA file", ourBin],
  ["in both files", ourBin],
  ["only in the CA file", realBin ?? ourBin],
])("a trusted intermediate with a SHA-1 signature may be %s (%#)", async (place, bin) => {
  using folder = temporaryFolder("policy");
  const { cert, key } = shaped({ middle: { hash: "sha1" } });
  const [leaf = "", ca = ""] = cert.split(/(?=-----BEGIN)/);
  const { server, client } = await stage(folder.path, { ca, key, cert: place === "in both files" ? cert : leaf });
  await using _member = await Member.start({ ...server, bin });
  expect(await must("etcdctl", [...client, "put", "k", "v"], { cwd: folder.path, bin: realBin ?? ourBin })).toBe(
    "OK\n",
  );
  expect(await must("etcdctl", [...client, "snapshot", "save", "s.db"], { cwd: folder.path })).toContain(
    "Snapshot saved",
  );
});

it("a key that is too short for the security level is refused with its file and that cause", async () => {
  using folder = temporaryFolder("policy");
  const { server, client } = await stage(folder.path, shaped({ leaf: { keys: rsa(2048) } }));
  const env = { NODE_OPTIONS: "--tls-cipher-list=DEFAULT@SECLEVEL=3" };
  const text = "cert.pem: the certificate's key is too short for the security level of OpenSSL";
  await expect(Member.start({ ...server, env })).rejects.toThrow(text);
  for (const command of [
    ["get", "k"],
    ["snapshot", "save", "s.db"],
  ]) {
    expect((await run("etcdctl", [...client, ...command], { cwd: folder.path, env })).stderr).toContain(text);
  }
});

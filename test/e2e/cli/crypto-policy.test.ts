/** Certificates of a company's CA: those that the security level of OpenSSL may refuse, and CAs that expire. */
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { type Chain, rsa, shaped } from "../harness/chains.ts";
import { freePort, Member, must, ourBin, realBin, run, runFile, temporaryFolder } from "../harness/processes.ts";

const CLIENT = ["--cacert=ca.pem", "--cert=cert.pem", "--key=key.pem"];

async function stage(cwd: string, chain: Chain) {
  for (const [name, text] of Object.entries(chain)) fs.writeFileSync(path.join(cwd, `${name}.pem`), text);
  const clientPort = await freePort();
  const tlsPort = await freePort();
  const urls = `--listen-client-urls=http://127.0.0.1:${clientPort},https://127.0.0.1:${tlsPort}`;
  const flags = [urls, "--trusted-ca-file=ca.pem", "--cert-file=cert.pem", "--key-file=key.pem"];
  const url = `https://localhost:${tlsPort}`;
  return {
    url,
    server: { dataDir: path.join(cwd, "d"), clientPort, flags },
    client: [`--endpoints=${url}`, ...CLIENT],
  };
}

it.each([
  ["a SHA-1 signature", "only in the CA file", ourBin],
  ["a SHA-1 signature", "in both files", ourBin],
  ["a SHA-1 signature", "only in the CA file", realBin ?? ourBin],
  ["a short key", "only in the CA file", ourBin],
  ["a short key", "only in the CA file", realBin ?? ourBin],
])("a trusted intermediate with %s may be %s (%#)", async (weakness, place, bin) => {
  using folder = temporaryFolder("policy");
  const { cert, key } = shaped({ middle: weakness === "a short key" ? { keys: rsa(1024) } : { hash: "sha1" } });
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

it.each(["middle", "root", "renewed root"] as const)(
  "doctor gives a notice about an expiring CA only if the chain needs it: %s",
  async (kind) => {
    using folder = temporaryFolder("policy");
    const cwd = folder.path;
    const expiring = { ageDays: 900, days: 2.5 };
    // The subject is CN=ca.
    const root = { keys: rsa(2048), subject: Buffer.from("300d310b300906035504030c026361", "hex"), days: 900 };
    const chain = shaped({ root, middle: kind === "middle" ? expiring : { days: 900 } });
    const oldRoot = shaped({ root: { ...root, ...expiring } }).ca;
    const unrelated = shaped({ root: { days: -1 } }).ca;
    const ca = unrelated + { middle: chain.ca, root: oldRoot, "renewed root": oldRoot + chain.ca }[kind];
    const { server, client, url } = await stage(cwd, { ...chain, ca });
    // Without a client certificate, only the server shows the intermediate.
    const isMutual = kind !== "middle";
    const flags = [...server.flags, `--advertise-client-urls=${url}`, ...(isMutual ? [] : ["--trusted-ca-file="])];
    await using _member = await Member.start({ ...server, flags, bin: realBin ?? ourBin });

    const { stdout } = await run(
      "etcdctl",
      [...(isMutual ? client : client.slice(0, 2)), "doctor", "--interval=10ms", "-w=json"],
      { cwd },
    );
    const { findings } = JSON.parse(stdout) as { findings: { step: string; next: string }[] };
    const listed = [...(isMutual ? [{ title: "client certificate" }] : []), { title: "server certificate" }];
    expect(JSON.parse(stdout)).toMatchObject({ certificates: listed });
    const notices = findings.filter(({ step }) => step === "certificate");
    const notice = { severity: "notice", text: expect.stringMatching(/^the CA certificate "CN=.+" expires in 2 days/) };
    expect(notices).toMatchObject(kind === "renewed root" ? [] : [notice]);
    for (const { next } of notices) {
      expect((await runFile("sh", ["-c", next], { cwd })).stdout.match(/Not After/g)).toHaveLength(2);
    }
  },
);

/** The check of a member's next start, on real files and a real TLS port. The host's part runs in this process. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import https from "node:https";
import type { AddressInfo } from "node:net";
import { renderReport } from "@etcd-ts/cli";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { requireStart } from "../../../packages/etcdctl/src/commands/cluster/restore/preflight.ts";
import * as tls from "../../../packages/etcdctl/src/agent/tls.ts";
import type { MemberView } from "../../../packages/etcdctl/src/agent/view.ts";
import { execute } from "../../../packages/etcdctl/src/hosts/execute.ts";
import type { Machine } from "../../../packages/etcdctl/src/hosts/machine.ts";
import {
  failedHandshakes,
  obstaclesInFiles,
  obstaclesToRelease,
} from "../../../packages/etcdctl/src/hosts/next-start.ts";
import { Settings } from "../../../packages/etcdctl/src/hosts/settings.ts";
import { Authority, type CertificateFiles } from "../harness/certificates.ts";
import { freePort, temporaryFolder } from "../harness/processes.ts";

const URL = "https://127.0.0.1:2380";
const EXPIRED = { notBefore: new Date(0), notAfter: new Date(1e12) };

describe.runIf(process.platform === "linux")("the check of the next start", () => {
  const folder = temporaryFolder("next-start");
  let ca: Authority;
  let good: CertificateFiles;
  beforeAll(async () => {
    ca = await Authority.create(folder.path);
    good = await ca.issue("good", "good");
  });
  afterAll(() => folder[Symbol.dispose]());

  async function run([program = "", ...args]: string[]) {
    if (program !== "etcdctl") return execute([program, ...args]);
    const answer = await Reflect.get(tls, args[1]!)(JSON.parse(args[2]!));
    return { code: 0, stdout: JSON.stringify({ answer }), stderr: "" };
  }

  function machineOf(peer: CertificateFiles, flags: Record<string, string> = {}, more: object = {}, doubt?: string) {
    const all = {
      "data-dir": folder.path,
      "listen-peer-urls": URL,
      "peer-cert-file": peer.certFile,
      "peer-key-file": peer.keyFile,
      "peer-trusted-ca-file": ca.caFile,
      ...flags,
    };
    const entries = Object.fromEntries(
      Object.entries(all).map(([name, value]) => [name, { value, path: value, origin: "FILE" }]),
    );
    const host = { address: "a", run, succeeds: async (words: string[]) => (await run(words)).code === 0 };
    const settings = new Settings({ program: "", entries, ofEtcdctl: {}, doubt });
    const runner = { source: { unit: {} }, unit: {} };
    const machine = {
      address: "a",
      dataDir: folder.path,
      host,
      tools: { etcdctl: ["etcdctl"] },
      runner,
      settings,
      data: {},
      apiServers: [],
    };
    return { ...machine, ...more } as unknown as Machine;
  }

  const textsOf = async (machines: Machine[], peerUrls = [URL]) =>
    (await obstaclesInFiles(machines.map((machine) => ({ machine, peerUrls })))).map(({ text }) => text).join("\n");
  const restore = (machines: Machine[], urls = [URL, URL]) => {
    const members = machines.map((_, i) => `m${i}=${urls[i]}`);
    const targets = machines.map((machine, i) => ({ machine, name: `m${i}` }));
    return requireStart(targets as never, members.join());
  };

  it("passes sound files", async () => {
    expect(await textsOf([machineOf(good), machineOf(good)])).toBe("");
  });

  it("names the host, the file and the fault of a certificate", async () => {
    const expired = await ca.issue("expired", "x", EXPIRED);
    const early = await ca.issue("early", "x", { notBefore: new Date(4e12), notAfter: new Date(5e12) });
    const onlyServer = await ca.issue("server", "x", { usages: ["serverAuth"] });
    const server = { "listen-client-urls": URL, "cert-file": expired.certFile, "key-file": expired.keyFile };
    expect(await textsOf([machineOf(expired)])).toMatch(/^a:\S+expired.crt expired at 2001-\S+ Renew it.$/);
    expect(await textsOf([machineOf(good, server)], [])).toContain("expired.crt expired");
    expect(await textsOf([machineOf(good, server, { isUnverified: true })])).toBe("");
    expect(await textsOf([machineOf(expired, server, { isUnverified: true })])).toContain("expired.crt expired");
    expect(await textsOf([machineOf(early)])).toContain("early.crt is not valid before");
    expect(await textsOf([machineOf(onlyServer)])).toContain("lacks clientAuth");
    expect(await textsOf([machineOf(good)], ["https://b:2380"])).toContain("good.crt is not for b");
    expect(await textsOf([machineOf({ ...good, keyFile: expired.keyFile })])).toContain("cannot load its TLS files");

    const asClient = { "peer-client-cert-file": good.certFile, "peer-client-key-file": good.keyFile };
    expect(await textsOf([machineOf(onlyServer, asClient), machineOf(good)])).toBe("");
    expect(await textsOf([machineOf(expired, { "listen-peer-urls": "http://a:1" })])).toBe("");
  });

  it("names an expired CA, and a clock that differs from this machine's", async () => {
    const old = await Authority.create(folder.path, "old", EXPIRED);
    const machine = machineOf(await old.issue("of-old", "x"), { "peer-trusted-ca-file": old.caFile });
    expect(await textsOf([machine])).toMatch(/^The CA in a:\S+old.crt expired at 2001-/);

    const ahead = machineOf(good);
    Reflect.set(ahead.host, "run", async (words: string[]) => {
      const result = await run(words);
      return { ...result, stdout: result.stdout.replace(/"nowMs":\d+/, '"nowMs":4e12') };
    });
    expect(await textsOf([ahead])).toMatch(/^The clock of a says 2096-.* Correct the clock that is wrong.$/);
  });

  it("prints a command that renews a certificate, if the CA's key is beside it", async () => {
    const own = await Authority.create(folder.path, "own");
    own.saveKey();
    const machine = machineOf(await own.issue("renewed", "x", EXPIRED), { "peer-trusted-ca-file": own.caFile });
    const [obstacle] = await obstaclesInFiles([{ machine, peerUrls: [URL] }]);
    execFileSync("sh", ["-c", renderReport({ columns: undefined }, obstacle?.details)], { stdio: "pipe" });
    expect([obstacle?.text, await textsOf([machine])]).toEqual([expect.stringContaining("To renew it"), ""]);
  });

  it("finds members that would refuse each other", async () => {
    const other = await (await Authority.create(folder.path, "other")).issue("foreign", "x");
    expect(await textsOf([machineOf(good), machineOf(other)])).toMatch(
      /would refuse a:\S+foreign.crt.* into a:\S+ca.crt/,
    );
    expect(await textsOf([machineOf(good), machineOf(good, { "peer-cert-allowed-cn": "x" })])).toContain("common name");
  });

  it.runIf(process.getuid?.() === 0)("finds a key that etcd's user cannot read", async () => {
    const runner = { source: { unit: {} }, unit: { account: { user: "nobody", groups: [] } } };
    expect(await textsOf([machineOf(good, {}, { runner })])).toMatch(/etcd's user cannot read a:\S+good.key/);
  });

  it("finds force-new-cluster, and another data directory", async () => {
    expect(await textsOf([machineOf(good, { "force-new-cluster": "true" })])).toContain("is set in FILE on a");
    expect(await textsOf([machineOf(good, { "data-dir": "/elsewhere" })])).toContain("starts on /elsewhere");
  });

  it("refuses a restore only for what is certain, and needs no peers' files for one member", async () => {
    const expired = await ca.issue("expired", "x", EXPIRED);
    const refusal = await restore([machineOf(expired), machineOf(good)]).catch((error) =>
      JSON.stringify(error.details),
    );
    expect(refusal).toMatch(/expired at.*cluster restart/);
    expect(JSON.stringify(await restore([machineOf(expired, {}, {}, "a wrapper"), machineOf(good)]))).toContain(
      "Warning",
    );
    expect(await restore([machineOf(expired, { "force-new-cluster": "true" })])).toEqual([]);
  });

  it("refuses a restore if a host reaches none of the running members", async () => {
    const urls = [`https://127.0.0.1:${await freePort()}`, `https://127.0.0.1:${await freePort()}`];
    const machines = urls.map((url) => machineOf(good, {}, { process: {}, data: { member: { peerURLs: [url] } } }));
    await expect(restore(machines, urls)).rejects.toThrow("would not come up");
  });

  it("tries a handshake with a peer that still has the CA of its own start", async () => {
    const read = (file: string) => fs.readFileSync(file);
    const options = { cert: read(good.certFile), key: read(good.keyFile), ca: read(ca.caFile), requestCert: true };
    const server = https.createServer(options, (_, response) => response.end()).listen(0, "127.0.0.1");
    await once(server, "listening");
    const peer = {
      name: "b",
      peerUrls: [`https://127.0.0.1:${(server.address() as AddressInfo).port}`],
    } as unknown as MemberView;
    const renewed = await (await Authority.create(folder.path, "new")).issue("renewed", "x");
    const found = await Promise.all([good, renewed].map((files) => failedHandshakes(machineOf(files), [peer])));
    server.close().closeAllConnections();
    expect(found).toEqual([[], [{ text: expect.stringMatching(/renewed.crt to b .* new CA/), weight: "certain" }]]);
  });

  it("lets another minor release start only on a prepared directory", async () => {
    const dryRun = vi.fn();
    const machine = machineOf(good, {}, { tools: { etcdutl: [] }, host: { run: dryRun, succeeds: async () => false } });
    const check = async (from: string, version: string) =>
      (await obstaclesToRelease({ ...machine, release: { version, own: "" } }, from))[0]?.text;
    expect([await check("3.5.16", "3.5.30"), await check("3.4.16", "3.5.30")]).toEqual([undefined, undefined]);
    expect(await check("3.4.16", "3.6.5")).toContain("one minor version at a time");
    for (const [code, obstacles, text] of [
      [0, [], undefined],
      [0, [{}], expect.stringContaining("is not prepared")],
      [1, [{}], expect.stringContaining("has an obstacle")],
    ] as const) {
      dryRun.mockResolvedValue({ code, stdout: JSON.stringify({ obstacles }), stderr: "" });
      expect(await check("3.5.30", "3.6.5")).toEqual(text);
    }
  });

  it("keeps a stock etcd from the database of etcd-ts", async () => {
    fs.mkdirSync(`${folder.path}/member/snap`, { recursive: true });
    fs.writeFileSync(`${folder.path}/member/snap/db.lmdb`, "");
    const check = (own: string) =>
      obstaclesToRelease(machineOf(good, {}, { release: { version: "3.5.30", own } }), "3.5.36");
    expect([(await check("")).length, (await check("0.15.0")).length]).toEqual([1, 0]);
  });
});

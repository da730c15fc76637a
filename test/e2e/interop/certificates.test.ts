/** Gives one table of certificate chains to members and to etcdctl: ours, those of the archive, and the real ones. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import type { AddressInfo } from "node:net";
import path from "node:path";
import tls from "node:tls";
import { afterAll, describe, expect, test } from "vitest";
import { type Chain, chains, serverChains } from "../harness/chains.ts";
import { cleanEnvironment, freePort, Member, ourBin, realBin, temporaryFolder } from "../harness/processes.ts";

const WEAK = { ciphers: "DEFAULT:@SECLEVEL=0" };
const archive = process.env["ETCD_TS_ARCHIVE"];
const unpacked = archive ? temporaryFolder("archive") : undefined;
if (unpacked) execFileSync("tar", ["-xzf", archive ?? "", "-C", unpacked.path, "--strip-components=1"]);
afterAll(() => unpacked?.[Symbol.dispose]());

function written(folder: string, name: string, text: string): string {
  fs.writeFileSync(path.join(folder, name), text);
  return path.join(folder, name);
}

/** Returns whether a member answers this client, and the session for the next connection. */
async function ask(port: number, { cert, key }: Chain, maxVersion: tls.SecureVersion, session?: Buffer) {
  const socket = tls.connect({
    host: "127.0.0.1",
    port,
    cert,
    key,
    maxVersion,
    session,
    rejectUnauthorized: false,
    ...WEAK,
  });
  let next: Buffer | undefined;
  socket.on("session", (ticket) => {
    next = ticket;
  });
  socket.write("GET /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
  const answer = await socket.toArray().catch(() => []);
  return { isAccepted: answer.join("").includes("etcdserver"), session: next };
}

/** Returns whether etcdctl sends anything to a server with this chain. */
async function isTrusted(bin: string, folder: string, { ca, cert, key }: Chain): Promise<boolean> {
  await using server = tls.createServer({ cert, key, ALPNProtocols: ["h2"], ...WEAK });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const endpoint = `https://localhost:${(server.address() as AddressInfo).port}`;
  const args = ["--endpoints", endpoint, "--cacert", written(folder, "ca.crt", ca), "--dial-timeout=60s", "get", "k"];
  const child = spawn(path.join(bin, "etcdctl"), args, { env: cleanEnvironment({}), stdio: "ignore" });
  const exited = once(child, "exit");
  const isAccepted = await new Promise<boolean>((resolve) => {
    // The archive's etcdctl begins on Bun, and tries again on Node if that has refused the server.
    let attempts = bin === unpacked?.path ? 2 : 1;
    const refused = () => --attempts === 0 && resolve(false);
    server.on("tlsClientError", refused);
    server.on("secureConnection", (socket) => {
      socket.on("error", () => {}).on("data", () => resolve(true));
      socket.on("close", refused);
    });
  });
  child.kill("SIGKILL");
  await exited;
  return isAccepted;
}

describe.each([
  ["etcd-ts", ourBin],
  ["the archive", unpacked?.path],
  ["etcd", realBin],
])("%s", (_name, bin = "") => {
  test.skipIf(!bin)("accepts the clients that Go accepts, also in a resumed session", async () => {
    using folder = temporaryFolder("chains");
    const own = chains[0]?.[2] as Chain;
    const [clientPort, port] = [await freePort(), await freePort()];
    await using _member = await Member.start({
      bin,
      clientPort,
      dataDir: path.join(folder.path, "data"),
      flags: [
        `--listen-client-urls=http://127.0.0.1:${clientPort},https://127.0.0.1:${port}`,
        `--cert-file=${written(folder.path, "own.crt", own.cert)}`,
        `--key-file=${written(folder.path, "own.key", own.key)}`,
        `--trusted-ca-file=${written(folder.path, "ca.crt", chains.map(([, , { ca }]) => ca).join(""))}`,
      ],
    });
    const wrong: string[] = [];
    for (const version of ["TLSv1.2", "TLSv1.3"] as const) {
      for (const [what, isAccepted, chain] of chains) {
        const first = await ask(port, chain, version);
        const second = await ask(port, chain, version, first.session);
        if (first.isAccepted !== isAccepted) wrong.push(`${what}, ${version}`);
        else if (second.isAccepted !== isAccepted) wrong.push(`${what}, ${version}, resumed`);
      }
    }
    expect(wrong).toEqual([]);
  });

  test.skipIf(!bin)(
    "accepts the servers that Go accepts; only etcd-ts takes a common name",
    async () => {
      using folder = temporaryFolder("chains");
      const wrong: string[] = [];
      for (const row of [...chains, ...serverChains]) {
        const [what, isAccepted, chain] = row;
        const expected = isAccepted && !(bin === realBin && serverChains.includes(row));
        if ((await isTrusted(bin, folder.path, chain)) !== expected) wrong.push(what);
      }
      expect(wrong).toEqual([]);
    },
    240_000,
  );
});

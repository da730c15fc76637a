/**
 * Tests connections that end or stall within their first bytes, or send invalid request targets: the process survives
 * and serves other clients.
 */
import { once } from "node:events";
import net from "node:net";
import path from "node:path";
import { expect, it } from "vitest";
import { freePort, httpGet, Member, must, temporaryFolder } from "../harness/processes.ts";

const FIRST_BYTES = [
  "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0",
  "POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n",
  // A TLS record with the start of a ClientHello.
  "\x16\x03\x01\x02\0\x01\0\x01\xfc\x03\x03",
];
const REQUEST_TARGETS = [
  "//",
  "///",
  "http://",
  "http://x:99999/",
  "http://a:b/",
  "//[",
  "/%",
  "/%ff",
  "/\\\\",
  "*",
  "?",
];

it("incomplete first bytes and invalid request targets do not stop any port", async () => {
  using folder = temporaryFolder("hostile");
  const metricsPort = await freePort();
  const flags = ["--listen-metrics-urls", `http://127.0.0.1:${metricsPort}`];
  await using member = await Member.start({ dataDir: path.join(folder.path, "d"), flags });
  const ports = [member.clientUrl, member.peerUrl].map((url) => Number(new URL(url).port)).concat(metricsPort);
  const sockets: net.Socket[] = [];
  const dial = async (port: number, bytes: string) => {
    const socket = net.connect(port, "127.0.0.1");
    sockets.push(socket);
    socket.on("error", () => {});
    await once(socket, "connect");
    socket.write(bytes, "latin1");
    return socket;
  };
  try {
    for (const port of ports) {
      for (const bytes of FIRST_BYTES) {
        for (let cut = 1; cut <= bytes.length; cut++) {
          await dial(port, bytes.substring(0, cut));
          (await dial(port, bytes.substring(0, cut))).end();
          (await dial(port, bytes.substring(0, cut))).destroy();
        }
      }
      for (const target of REQUEST_TARGETS) {
        const socket = await dial(port, `GET ${target} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n`);
        socket.resume();
        await once(socket, "close");
      }
      expect(await must("etcdctl", ["--endpoints", member.endpoint, "put", "a", "b"])).toBe("OK\n");
    }
    expect(await httpGet(`${member.peerUrl}/version`)).toContain("etcdserver");
    expect(await httpGet(`http://127.0.0.1:${metricsPort}/health`)).toContain('"health":"true"');
    expect(member.isRunning).toBe(true);
  } finally {
    for (const socket of sockets) socket.destroy();
  }
});

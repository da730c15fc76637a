import { once } from "node:events";
import net from "node:net";
import { expect, it, onTestFinished, vi } from "vitest";
import { dial, tlsFiles } from "./tls.ts";

it.runIf(process.platform === "linux")("tlsFiles() leaves the process its user and its groups", async () => {
  const ids = { uid: 0, gid: 0, groups: [0, 4] as readonly (string | number)[] };
  const seen: number[] = [];
  const posix = process as Required<typeof process>;
  onTestFinished(() => void vi.restoreAllMocks());
  vi.spyOn(posix, "getuid").mockReturnValue(0);
  vi.spyOn(posix, "getegid").mockImplementation(() => ids.gid);
  vi.spyOn(posix, "getgroups").mockImplementation(() => ids.groups.map(Number));
  vi.spyOn(posix, "seteuid").mockImplementation((uid) => seen.push(Object.assign(ids, { uid }).uid));
  vi.spyOn(posix, "setegid").mockImplementation((gid) => Object.assign(ids, { gid }));
  vi.spyOn(posix, "setgroups").mockImplementation((groups) => Object.assign(ids, { groups }));

  await tlsFiles({ sets: [], account: { user: "nobody", groups: ["7"] } });
  expect([seen.length, ids]).toEqual([2, { uid: 0, gid: 0, groups: [0, 4] }]);
});

it.runIf(process.platform === "linux")("dial() ignores a proxy, and leaves the environment as it is", async () => {
  await using server = net.createServer((socket) => socket.destroy());
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void vi.unstubAllEnvs());
  for (const name of ["NO_PROXY", "no_proxy"]) vi.stubEnv(name, "");
  vi.stubEnv("HTTPS_PROXY", "ftp://malformed");

  // Linux takes this address for loopback, but the rules for proxies do not.
  const url = `http://0.0.0.0:${(server.address() as net.AddressInfo).port}`;
  expect([await dial({ urls: [url] }), process.env["NO_PROXY"]]).toEqual([[null], ""]);
});

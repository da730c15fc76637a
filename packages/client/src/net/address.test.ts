import { expect, test } from "vitest";
import { canonicalIp, endpointKey, isCertificateFor, listenHost, parseEndpoint } from "./index.ts";
import { proxyFor } from "./proxy.ts";

test.each([
  ["FD00:0:0:0:0:0:0:1", "fd00::1"],
  ["[fe80::1%eth0]", "fe80::1"],
  ["::ffff:10.0.0.1", "10.0.0.1"],
  ["0:0:0:0:0:FFFF:A00:1", "10.0.0.1"],
  ["host", undefined],
])("canonicalIp(%j) is %j", (text, expected) => {
  expect(canonicalIp(text)).toBe(expected);
});

test("listenHost() leaves the host out for any address, so that Node serves both IP versions", () => {
  expect(["0.0.0.0", "::", "0::0", ""].map(listenHost)).toEqual(Array(4).fill(undefined));
  expect(["localhost", "::1"].map(listenHost)).toEqual(["127.0.0.1", "::1"]);
});

test("isCertificateFor() compares addresses as addresses, and never with DNS names", () => {
  const certificate = { subjectaltname: "IP Address:FD00:0:0:0:0:0:0:1, DNS:10.0.0.1" };
  expect(["fd00::1", "[fd00::1]", "fd00::2", "10.0.0.1"].map((host) => isCertificateFor(certificate, host))).toEqual([
    true,
    true,
    false,
    false,
  ]);
});

test.each([
  [":2379", { host: "localhost", port: 2379, isTls: false }],
  ["https://:2379", { host: "localhost", port: 2379, isTls: true }],
  ["[127.0.0.1]:2379", { host: "127.0.0.1", authority: "127.0.0.1:2379" }],
  [" HTTPS://[::1]:2379/ ", { host: "::1", isTls: true, authority: "[::1]:2379" }],
  ["http://user:pw@a:1/v3?x", { host: "a", port: 1 }],
  ["http://[fe80::1%25eth0]:1", { host: "fe80::1%eth0", authority: "[fe80::1]:1" }],
  ["[fe80::1%25]:1", { host: "fe80::1%25" }],
  ["https://a", { host: "a", port: 443 }],
  ["dns:///a:1", { host: "a", port: 1 }],
  ["unix:///run/s", { path: "/run/s", isTls: false, authority: "s" }],
  ["unix:////run/s", { path: "/run/s" }],
  ["unix:dir/s", { path: "dir/s" }],
  ["unixs://localhost:2379", { path: "localhost:2379", host: "localhost", isTls: true }],
])("parseEndpoint() reads %j", (text, expected) => {
  expect(parseEndpoint(text, false)).toMatchObject(expected);
});

test("endpointKey() is equal for the spellings of one endpoint", () => {
  expect(["HTTPS://[0:0::1]:1/", "[::1]:1", "A.test.:1"].map(endpointKey)).toEqual(["[::1]:1", "[::1]:1", "a.test:1"]);
});

test("TLS settings apply to every endpoint but an http one", () => {
  expect(["a:1", "unix:s", "http://a:1"].map((text) => parseEndpoint(text, true).isTls)).toEqual([true, true, false]);
});

test.each([
  ["", "LocalHost", false],
  ["", "127.1.2.3", false],
  ["", "::1", false],
  ["", "0.0.0.0", true],
  ["*", "a.test", false],
  ["x, A.test", "a.test", false],
  ["a.test", "b.a.test.", false],
  ["a.test", "ba.test", true],
  [".a.test", "a.test", true],
  ["*.a.test", "b.a.test", false],
  ["a.test:2379", "a.test", false],
  ["a.test:2380", "a.test", true],
  ["10.0.0.0/8", "10.1.2.3", false],
  ["10.0.0.0/8,::/0,10.0.0.0/99", "11.1.2.3", true],
  ["fd00::/64", "fd00::5", false],
  ["[fd00:0::5]:2379", "fd00::5", false],
  ["fd00:0::5", "fd00::5", false],
  ["0.1", "10.0.0.1", true],
])("with NO_PROXY=%j, %s uses the proxy: %s", (NO_PROXY, host, isProxied) => {
  expect(proxyFor({ host, port: 2379 }, { HTTPS_PROXY: "proxy:3128", NO_PROXY }) !== undefined).toBe(isProxied);
});

test("proxyFor() reads credentials and the lower-case variable, and does not show a value that it refuses", () => {
  const target = { host: "a.test", port: 1 };
  expect(proxyFor(target, { https_proxy: "http://u:p%40@[::1]:8" })).toEqual({
    host: "::1",
    port: 8,
    authorization: `Basic ${btoa("u:p@")}`,
  });
  expect(proxyFor(target, { HTTP_PROXY: "http://proxy" })).toBeUndefined();
  expect(() => proxyFor(target, { HTTPS_PROXY: "socks5://u:secret@h:1" })).toThrow(/^HTTPS_PROXY is not(?!.*secret)/);
});

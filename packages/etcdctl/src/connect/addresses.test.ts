import { expect, test } from "vitest";
import { dialText } from "./attempt-log.ts";
import { checkedUrls } from "../members/arguments.ts";

// Error texts of the Go tool.
test.each([
  ["http://h", 'URL address does not have the form "host:port": http://h'],
  ["http://h:1/x", "URL must not contain a path: http://h:1/x"],
  ["ftp://h:1", "URL scheme must be http, https, unix, or unixs: ftp://h:1"],
  ["127.0.0.1:1", 'parse "127.0.0.1:1": first path segment in URL cannot contain colon'],
  [":1", 'parse ":1": missing protocol scheme'],
  ["http://h:x", 'parse "http://h:x": invalid port ":x" after host'],
  ["http://h o:1", 'parse "http://h o:1": invalid character " " in host name'],
  ["http://[::1", "parse \"http://[::1\": missing ']' in host"],
  ["http://%zz:1", 'parse "http://%zz:1": invalid URL escape "%zz"'],
  ["http://h:1#%z", 'parse "http://h:1#%z": invalid URL escape "%z"'],
  ["http://\u0001:1", 'parse "http://\\x01:1": net/url: invalid control character in URL'],
])("peer URL %s is rejected", (text, message) => {
  expect(() => checkedUrls(text)).toThrow(message);
});

test("checkedUrls() returns peer URLs as they were given", () => {
  expect(checkedUrls("http://b:1, http://a:1?x,unix://s")).toEqual(["http://b:1", " http://a:1?x", "unix://s"]);
});

test.each([
  [
    "connect ECONNREFUSED 127.0.0.1:1",
    "transport: Error while dialing: dial tcp 127.0.0.1:1: connect: connection refused",
  ],
  ["connect ENOENT /s", "transport: Error while dialing: dial unix /s: connect: no such file or directory"],
  ["Name resolution failed for target dns:h:1", "transport: Error while dialing: dial tcp: lookup h: no such host"],
  [
    "Client network socket disconnected before secure TLS connection was established",
    "transport: authentication handshake failed: EOF",
  ],
  ["Failed to connect (2026-01-02T03:04:05.678Z)", "error reading server preface: EOF"],
  [
    "error:0A000414:SSL routines:ssl3_read_bytes:sslv3 alert certificate revoked:rec_layer_s3.c:1601:SSL alert number 44",
    "error reading server preface: remote error: tls: revoked certificate",
  ],
])("dialText(%j) returns the text that Go prints", (problem, text) => {
  expect(dialText(problem)).toBe(text);
});

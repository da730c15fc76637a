import { expect, test } from "vitest";
import { configFromArguments } from "./testing/from-arguments.ts";

test.each([
  [["--auto-defrag-when=free > 200M"], '--auto-defrag-when: "free > 200M" is not a comparison'],
  [["--auto-defrag-window=02:00-03:00"], "--auto-defrag-window requires --auto-defrag-when"],
  [["--auto-defrag-when=free>1", "--auto-defrag-window=02:00-03:00 Berlin"], '"Berlin" is not a time zone'],
  [["--auto-defrag-when=free>1", "--auto-defrag-pause=-1s"], "must not be negative"],
  [["--auto-defrag-when=size>80%", "--quota-backend-bytes=-1"], "there is no quota"],
  [["--audit-log=-"], "takes a path, such as /dev/stdout"],
  [["--audit-log-read-prefixes=/a"], "--audit-log-read-prefixes requires --audit-log"],
  [["--audit-log-exclude-prefixes=/a"], "--audit-log-exclude-prefixes requires --audit-log"],
  [["--audit-log=a.log", "--audit-log-exclude-prefixes=/a,"], "would exclude every key"],
  [["--apply-rules-of=3.5"], "takes a version of etcd, such as 3.5.16"],
  [["--audit-log=./etcd.log", "--log-outputs=etcd.log"], "must not be one of --log-outputs"],
])("the flags %j are refused", (args, message) => {
  expect(() => configFromArguments(args)).toThrow(message);
});

test("spaces around the commas of audit prefixes are ignored", () => {
  const config = configFromArguments(["--audit-log=a.log", "--audit-log-read-prefixes=/s/, /t/"]);
  expect(config.auditLogReadPrefixes).toEqual(["/s/", "/t/"]);
});

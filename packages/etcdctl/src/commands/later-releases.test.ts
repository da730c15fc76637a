import { expect, test } from "vitest";
import { etcdctl, header, kv } from "../testing/harness.ts";

test("get --stream prints the merged chunks of RangeStream", async () => {
  const stream = (method: string) => {
    expect(method).toBe("RangeStream");
    return [
      { rangeResponse: { header: undefined, kvs: [kv("a", "1")], more: false, count: 0 } },
      { rangeResponse: { header: header(9), kvs: [kv("b", "2")], more: true, count: 3 } },
    ];
  };
  expect(await etcdctl(["get", "a", "z", "--stream"], { stream })).toMatchObject({ exit: 0, out: "a\n1\nb\n2\n" });
  const { out } = await etcdctl(["get", "a", "z", "--stream", "-w", "json"], { stream });
  expect(JSON.parse(out)).toMatchObject({ header: { revision: 9 }, kvs: [{}, {}], more: true, count: 3 });
});

test("options lists the global flags", async () => {
  const { out, exit } = await etcdctl(["options"]);
  expect(exit).toBe(0);
  expect(out).toMatch(/^The following options can be passed to any command:\n\n +--auth-jwt-token string +\w/);
  expect(out).toMatch(/^ {2}-w, --write-out string .*\(default "simple"\)$/m);
  expect(out).not.toContain("--help");
  expect((await etcdctl(["options"], { isTerminal: true })).out).toContain("--endpoints");
});

test("--debug does not print the token", async () => {
  const answers = { Put: () => ({ header: header(2) }) };
  const { err } = await etcdctl(["put", "a", "1", "--debug", "--auth-jwt-token=secret"], { answers });
  expect(err).toContain("ETCDCTL_ENDPOINTS=");
  expect(err).not.toContain("secret");
});

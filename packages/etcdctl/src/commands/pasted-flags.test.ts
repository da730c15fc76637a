import { expect, test } from "vitest";
import { type Answers, etcdctl, header } from "../testing/harness.ts";

const done = () => ({ header: header(2) });
const answers: Answers = { DeleteRange: done, Put: done, RoleGet: () => ({ perm: [] }), RoleRevokePermission: done };

test.each(["del a \u2013dry-run", "del a \u2014prefix", "del \u2013prefix -- a"])(
  "%s deletes nothing",
  async (line) => {
    const err = expect.stringContaining("did you mean the flag");
    expect(await etcdctl(line.split(" "), { answers })).toMatchObject({ exit: 128, calls: [], err });
  },
);

test.each([
  "del a dry-run",
  "del a \u2013z",
  "del \u2013",
  "del a -- \u2013dry-run",
  "del -- --prefix",
  "put a \u2013lease",
  "role revoke-permission r /app/ \u2013prefix",
])("%s takes its last word as an operand", async (line) => {
  const words = line.split(" ");
  const { exit, calls } = await etcdctl(words, { answers });
  const sent = calls.flatMap(({ request }) => Object.values(request)).filter((each) => each instanceof Uint8Array);
  expect(exit).toBe(0);
  expect(sent.map((bytes) => Buffer.from(bytes).toString())).toContain(words.at(-1));
});

const refusal = expect.stringContaining("did you mean the flag --prefix?");

test.each([
  "role grant-permission r readwrite /app/ \u2013prefix",
  "role grant-permission r readwrite \u2013prefix /app/",
  "get /app/ \u2013prefix",
  "watch /app/ \u2013prefix -- echo",
])("%s does not take the flag for a part of the range", async (line) => {
  expect(await etcdctl(line.split(" "), { answers })).toMatchObject({ exit: 128, calls: [], err: refusal });
});

test.each(["\u2013prefix", "/app/ -- \u2013prefix"])("role grant-permission accepts the keys %s", async (keys) => {
  const words = `role grant-permission r readwrite ${keys}`.split(" ");
  expect(await etcdctl(words, { answers: { RoleGrantPermission: done } })).toMatchObject({ exit: 0, err: "" });
});

test.each(["del", "get"])("%s in a transaction does not take a flag for the end of the range", async (verb) => {
  const stdin = `\n${verb} /app/ \u2013prefix\n\n\n`;
  expect(await etcdctl(["txn"], { answers, stdin })).toMatchObject({ exit: 128, calls: [], err: refusal });
});

test("watch -i opens no watch whose range would end at a flag", async () => {
  const stdin = "watch /app/ \u2013prefix\n";
  expect(await etcdctl(["watch", "-i"], { answers, stdin })).toMatchObject({ calls: [], err: refusal });
});

test("the refusal of a flag with a leading space names the space", async () => {
  const { err } = await etcdctl(["defrag", " --command-timeout=30s"], { answers });
  expect(err).toContain("did you mean the flag --command-timeout? It begins with a space");
});

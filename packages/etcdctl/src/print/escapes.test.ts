import { expect, test } from "vitest";
import { bytes, etcdctl, header, kv } from "../testing/harness.ts";

const TEXT = "a\x1b[2J\rb\x9b\u202e";
const member = { id: 1n, name: TEXT, peerUrls: [TEXT], clientUrls: [TEXT] };
const answers = Object.fromEntries(
  Object.entries({
    Range: { kvs: [kv(TEXT, TEXT)], count: 1 },
    MemberList: { members: [member] },
    MemberAdd: { member, members: [member, { ...member, id: 2n }] },
    Status: { version: TEXT, errors: [TEXT] },
    Defragment: {},
    UserList: { users: [TEXT] },
    UserGet: { roles: [TEXT] },
    UserDelete: {},
    RoleList: { roles: [TEXT] },
    RoleGet: { perm: [{ key: bytes(TEXT) }] },
    LeaseTimeToLive: { id: 1n, ttl: 1, grantedTtl: 1, keys: [bytes(TEXT)] },
  }).map(([method, answer]) => [method, () => ({ header: header(2), ...answer })]),
);

test.each([
  ...["simple", "fields", "yaml", "protobuf"].map((format) => `get k -w ${format}`),
  ...["simple", "table", "json", "jsonl", "fields", "yaml"].map((format) => `member list -w ${format}`),
  "member add TEXT --peer-urls=http://a:1",
  "endpoint status --cluster",
  "endpoint health --cluster",
  "endpoint hashkv --cluster",
  "defrag --cluster",
  "user list",
  "user get TEXT --detail",
  "user delete TEXT",
  "role list",
  "role get TEXT",
  "lease timetolive 1 --keys",
  "get k --TEXT",
  "user TEXT",
])("%s sends no control character of a user to a terminal", async (line) => {
  const words = line.split(" ").map((word) => word.replace("TEXT", TEXT));
  const { out, err } = await etcdctl(words, { answers, isTerminal: true, env: { NO_COLOR: "1" } });
  expect(out + err).toMatch(/\[2J|binary/);
  expect((out + err).replace(/[\n\t]/g, "")).not.toMatch(/[\p{Cc}\u202e]/u);
});

test("a pipe gets keys, values and names as they are", async () => {
  expect((await etcdctl(["get", "k"], { answers })).out).toBe(`${TEXT}\n${TEXT}\n`);
  expect((await etcdctl(["user", "list"], { answers })).out).toBe(`${TEXT}\n`);
});

test("on a terminal, a value keeps its lines and a key stays on one", async () => {
  const Range = () => ({ kvs: [kv("a\nb", "c\n\td")] });
  const { out } = await etcdctl(["get", "k"], { answers: { Range }, isTerminal: true, env: { NO_COLOR: "1" } });
  expect(out).toBe("a\\nb\nc\n\td\n");
});

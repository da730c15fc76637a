// Runs each command once in its simplest form and checks its requests and output. The last test fails if a command has
// no row here. Details of single commands are tested in their own files.
import { createHash } from "node:crypto";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterAll, expect, test } from "vitest";
import { nameBelowRoot } from "../help.ts";
import { etcdctl as program } from "../program.ts";
import { type Answers, etcdctl, type FakeOptions, header, kv, watchResponse } from "../testing/harness.ts";
import { Store } from "../testing/store.ts";

const MEMBER = 10276657743932975437n;
const member = {
  id: MEMBER,
  name: "default",
  peerUrls: ["http://localhost:2380"],
  clientUrls: ["http://127.0.0.1:2379"],
  isLearner: false,
};
const done = () => ({ header: header(5) });
const members = () => ({ header: header(0), members: [member] });
const status = () => ({
  header: header(5),
  version: "3.5.16",
  dbSize: 20480,
  leader: MEMBER,
  raftIndex: 9,
  raftTerm: 2,
  raftAppliedIndex: 9,
  errors: [],
  dbSizeInUse: 16384,
  isLearner: false,
});
const folder = fs.mkdtempSync(path.join(os.tmpdir(), "every-command-"));
afterAll(() => fs.rmSync(folder, { recursive: true, force: true }));
const stop = AbortSignal.abort("SIGINT");

interface Row extends FakeOptions {
  /** The command's name, followed by its arguments. */
  readonly line: readonly [string, ...string[]];
  /** Names of the expected RPCs, in order. Session RPCs come from the client library's real classes. */
  readonly calls?: readonly string[];
  readonly out: string;
  readonly err?: string;
  readonly exit?: number;
}

const row = (
  line: Row["line"],
  answers: Answers,
  out: string,
  rest: Omit<Row, "line" | "answers" | "out"> = {},
): Row => ({ line, answers, out, calls: Object.keys(answers), ...rest });

/** Responses for lock and elect, which win immediately and then wait for a signal. */
const contender: Answers = {
  LeaseGrant: () => ({ header: header(5), id: 0x1fn, ttl: 10 }),
  Txn: () => ({
    header: header(5),
    succeeded: true,
    responses: [{ response: { kind: "responsePut", value: {} } }, { response: { kind: "responseRange", value: {} } }],
  }),
  Range: () => ({ header: header(5), kvs: [{ ...kv("l/1f", "me"), createRevision: 5 }], count: 1 }),
};

const past = new Store();
past.write({ k: "1" });
const exported = path.join(folder, "exported.jsonl");
fs.writeFileSync(exported, '{"key":"k","value":"1"}\n');

const etcdutl = { child: () => ({ kind: "exited", code: 0 }) as const, calls: [] };

const rows: readonly Row[] = [
  row(["get", "k"], { Range: () => ({ header: header(5), kvs: [kv("k", "v")], count: 1 }) }, "k\nv\n"),
  row(["ls"], { Range: () => ({ header: header(5), kvs: [kv("a/1", ""), kv("k", "")], count: 2 }) }, "a/\nk\n"),
  row(["edit", "k"], { Range: () => ({ header: header(5), kvs: [kv("k", "v")], count: 1 }), Txn: done }, "", {
    env: { EDITOR: "true" },
    err: "Nothing was changed.\n",
  }),
  row(["put", "k", "v"], { Put: done }, "OK\n"),
  row(["del", "k"], { DeleteRange: () => ({ header: header(5), deleted: 1 }) }, "1\n"),
  row(["txn"], { Txn: () => ({ header: header(5), succeeded: true, responses: [] }) }, "SUCCESS\n", {
    stdin: "\n\n\n",
  }),
  row(["history", "k"], past.answers, "revision 2: PUT 1 byte\n  + 1\n", { calls: ["Range", "Range"] }),
  row(["deletions"], past.answers, "", {
    watch: past.watch,
    calls: ["Range", "Range", "Range", "Range", "Status", "Watch"],
    err:
      "No accident with missing keys was found in these revisions.\n" +
      "Overwritten values, users and roles were not searched. For the values, run: etcdctl --endpoints=127.0.0.1:2379 history --prefix ''\n" +
      "Searched the cluster's history, revisions 2 to 2.\n",
  }),
  row(["revert", "k", "--rev=2"], past.answers, "0 keys put, 0 keys deleted\n", {
    calls: ["Range", "Range", "Range", "Range"],
  }),
  row(["export"], past.answers, '{"key":"k","value":"1"}\n', { calls: ["Range", "Range"] }),
  row(["import", exported], past.answers, "0 keys put, 0 keys deleted\n", { calls: ["Range", "Txn"] }),
  row(["compaction", "4"], { Compact: done }, "compacted revision 4\n"),
  row(
    ["alarm list"],
    { Alarm: () => ({ alarms: [{ memberId: MEMBER, alarm: 1 }] }) },
    `memberID:${MEMBER} alarm:NOSPACE \n`,
  ),
  row(["alarm disarm"], { Alarm: () => ({ alarms: [] }) }, ""),
  row(["defrag"], { Status: status, Defragment: done }, "Finished defragmenting etcd member[127.0.0.1:2379]\n"),
  row(
    ["endpoint health"],
    { Range: done, Alarm: () => ({ alarms: [] }) },
    "127.0.0.1:2379 is healthy: successfully committed proposal: took = 1.5ms\n",
  ),
  row(
    ["endpoint status"],
    { Status: status },
    "127.0.0.1:2379, 8e9e05c52164694d, 3.5.16, 20 kB, true, false, 2, 9, 9, \n",
  ),
  row(
    ["endpoint hashkv"],
    { HashKV: () => ({ header: header(5), hash: 7, compactRevision: -1 }) },
    "127.0.0.1:2379, 7\n",
  ),
  row(
    ["move-leader", "1f"],
    { Status: status, MoveLeader: done },
    "Leadership transferred from 8e9e05c52164694d to 1f\n",
  ),
  ...(["validate 3.5", "enable 3.5", "cancel"] as const).map((line) => {
    const [action = "", ...version] = line.split(" ");
    const answers = { Downgrade: () => ({ header: header(5), version: "3.6.0" }) };
    return row([`downgrade ${action}`, ...version], answers, `Downgrade ${action} success, cluster version 3.6.0\n`);
  }),
  row(["watch", "k"], {}, "PUT\nk\nv\n", {
    watch: () => [watchResponse({ events: [{ type: 0, kv: kv("k", "v"), prevKv: undefined }] })],
    calls: ["Watch"],
    exit: 5,
    err: "Error: watch is canceled by the server\n",
  }),
  row(
    ["space"],
    { Status: status, Range: () => ({ header: header(5), kvs: [kv("/a/1", "12345"), kv("b", "")], count: 2 }) },
    "database of 127.0.0.1:2379: 20 kB, 16 kB in use, 4.1 kB free\n" +
      "BYTES  SHARE  KEYS  PREFIX\n 10 B   100%     2  (all keys)\n  9 B    90%     1    /a/\n",
  ),
  row(
    ["doctor", "--endpoints=http://127.0.0.1:1", "--interval=1ms"],
    { Status: status, MemberList: members, Range: done },
    "no problem found on 1 member, but not everything could be checked\n\n" +
      "SYNC  COMMIT  APPLY  PEERS    READ  QUOTA  MEMBER\n" +
      "   -       -      -      -  1.5 ms      -  default (leader)\n" +
      "Averages over 24 ms.\n\nNot checked:\n" +
      "  metrics of default: http://127.0.0.1:1/metrics: connect ECONNREFUSED\n  127.0.0.1:1; name its metrics page with --metrics-urls\n",
    { calls: ["Status", "MemberList", "Status", ...Array(5).fill(["Status", "Range"]).flat(), "Status"] },
  ),
  row(["space recover"], { Alarm: () => ({ alarms: [] }) }, "There is no NOSPACE alarm: nothing to do.\n"),
  row(["top", "/a/", "/b/"], {}, "", {
    exit: 128,
    err: "Error: top takes at most one prefix\nUsage: etcdctl top [options] [prefix]\n",
  }),
  row(["ui", "/a/", "/b/"], {}, "", {
    exit: 128,
    err: "Error: ui takes at most one prefix\nUsage: etcdctl ui [options] [prefix]\n",
  }),
  row(["version"], {}, "etcdctl version: 3.5.36\nAPI version: 3.5\n"),
  row(
    ["lease grant", "10"],
    { LeaseGrant: () => ({ header: header(5), id: 0x1fn, ttl: 10 }) },
    "lease 000000000000001f granted with TTL(10s)\n",
  ),
  row(["lease revoke", "1f"], { LeaseRevoke: done }, "lease 000000000000001f revoked\n"),
  row(
    ["lease timetolive", "1f"],
    { LeaseTimeToLive: () => ({ header: header(5), id: 0x1fn, ttl: 7, grantedTtl: 10, keys: [] }) },
    "lease 000000000000001f granted with TTL(10s), remaining(7s)\n",
  ),
  row(
    ["lease list"],
    { LeaseLeases: () => ({ header: header(5), leases: [{ id: 0x1fn }] }) },
    "found 1 leases\n000000000000001f\n",
  ),
  row(
    ["lease keep-alive", "1f"],
    {},
    "lease 000000000000001f keepalived with TTL(10)\nlease 000000000000001f expired or revoked.\n",
    {
      keepAlive: (id) => [{ header: header(5), id, ttl: 10 }],
      calls: [],
    },
  ),
  row(
    ["member add", "new", "--peer-urls=http://h:2380"],
    {
      MemberAdd: () => {
        const added = { ...member, id: 0x1fn, name: "", peerUrls: ["http://h:2380"], clientUrls: [] };
        return { header: header(0), member: added, members: [member, added] };
      },
    },
    `Member 000000000000001f added to cluster cdf818194e3a8c32

ETCD_NAME="new"
ETCD_INITIAL_CLUSTER="default=http://localhost:2380,new=http://h:2380"
ETCD_INITIAL_ADVERTISE_PEER_URLS="http://h:2380"
ETCD_INITIAL_CLUSTER_STATE="existing"
`.replace("000000000000001f", "              1f"),
  ),
  row(
    ["member remove", "1f"],
    { MemberRemove: members },
    "Member               1f removed from cluster cdf818194e3a8c32\n",
  ),
  row(
    ["member update", "1f", "--peer-urls=http://h:2380"],
    { MemberList: members, MemberUpdate: members },
    "Member               1f updated in cluster cdf818194e3a8c32\n",
  ),
  row(
    ["member list"],
    { MemberList: members },
    "8e9e05c52164694d, started, default, http://localhost:2380, http://127.0.0.1:2379, false\n",
  ),
  row(
    ["member promote", "1f"],
    { MemberPromote: members },
    "Member               1f promoted in cluster cdf818194e3a8c32\n",
  ),
  row(["member replace", "8e9e05c52164694d"], { MemberList: members, Status: status, RoleList: done }, "", {
    exit: 1,
    err: "Error: it is the only voter: add another member first; nothing was changed\n",
  }),
  row(["snapshot save", path.join(folder, "s.db")], {}, `Snapshot saved at ${path.join(folder, "s.db")}\n`, {
    stream: () => [{ header: undefined, remainingBytes: 0, blob: createHash("sha256").digest() }],
    calls: ["Status", "MemberList"],
  }),
  row(["snapshot restore", "s.db"], {}, "", etcdutl),
  row(["snapshot status", "s.db"], {}, "", etcdutl),
  row(["make-mirror", "dest:2379"], { Range: () => ({ header: header(5), kvs: [], count: 0 }) }, "", {
    watch: () => [],
    calls: ["Range", "Watch"],
    exit: 1,
    err: "Error: the watch of the source ended\n",
  }),
  row(["lock", "l"], contender, "l/1f\nme\n", { signal: stop, calls: ["LeaseGrant", "Txn", "Range", "Range", "Txn"] }),
  row(["elect", "e", "me"], contender, "", {
    signal: stop,
    calls: ["LeaseGrant", "Txn", "Range", "Range", "Watch", "Txn"],
    exit: 1,
    err: "Error: context canceled\n",
  }),
  row(["auth enable"], { AuthEnable: done }, "Authentication Enabled\n"),
  row(["auth disable"], { AuthDisable: done }, "Authentication Disabled\n"),
  row(
    ["auth status"],
    { AuthStatus: () => ({ header: header(5), enabled: true, authRevision: 3 }) },
    "Authentication Status: true\nAuthRevision: 3\n",
  ),
  row(["user add", "alice:secret"], { UserAdd: done }, "User alice created\n"),
  row(["user get", "alice"], { UserGet: () => ({ header: header(5), roles: ["r"] }) }, "User: alice\nRoles: r\n"),
  row(["user list"], { UserList: () => ({ header: header(5), users: ["alice", "root"] }) }, "alice\nroot\n"),
  row(["user delete", "alice"], { UserDelete: done }, "User alice deleted\n"),
  row(["user passwd", "alice", "--interactive=false"], { UserChangePassword: done }, "Password updated\n", {
    stdin: "new\n",
  }),
  row(["user grant-role", "alice", "r"], { UserGrantRole: done }, "Role r is granted to user alice\n"),
  row(["user revoke-role", "alice", "r"], { UserRevokeRole: done }, "Role r is revoked from user alice\n"),
  row(["role add", "r"], { RoleAdd: done }, "Role r created\n"),
  row(
    ["role get", "r"],
    {
      RoleGet: () => ({
        header: header(5),
        perm: [{ permType: 0, key: Buffer.from("k"), rangeEnd: new Uint8Array(0) }],
      }),
    },
    "Role r\nKV Read:\n\tk\nKV Write:\n",
  ),
  row(["role list"], { RoleList: () => ({ header: header(5), roles: ["r", "root"] }) }, "r\nroot\n"),
  row(["role delete", "r"], { RoleDelete: done }, "Role r deleted\n"),
  row(
    ["role grant-permission", "r", "read", "k"],
    { RoleGet: () => ({ perm: [] }), RoleGrantPermission: done },
    "Role r updated\n",
  ),
  row(
    ["role revoke-permission", "r", "k"],
    { RoleGet: () => ({ perm: [] }), RoleRevokePermission: done },
    "Permission of key k is revoked from role r\n",
  ),
  row(["backup run", "repository", "--flush-interval=0"], {}, "", {
    exit: 128,
    err: "Error: --flush-interval must be positive\n",
  }),
  row(["backup list", "absent"], {}, "", {
    exit: 1,
    err: "Error: absent is not a backup repository: it has no repository.json\n",
  }),
  row(["backup status", "absent"], {}, "", {
    exit: 1,
    err: "Error: absent is not a backup repository: it has no repository.json\n",
  }),
  row(["backup restore", "s3://bucket/etcd"], {}, "", etcdutl),
  row(["backup verify", "repository"], {}, "", etcdutl),
  row(["backup prune", "repository"], {}, "", {
    exit: 128,
    err: "Error: say what to keep, for example with --keep-daily=7 or --keep-within=36h\nUsage: etcdctl backup prune [options] <repository>\n",
  }),
  row(["check perf"], { Range: () => ({ header: header(5), kvs: [kv("x", "")], count: 1 }) }, "", {
    exit: 3,
    err: "Error: prefix \"/etcdctl-check-perf/\" has keys. Delete with 'etcdctl del --prefix /etcdctl-check-perf/' first\n",
  }),
  row(["check datascale"], { Range: () => ({ header: header(5), kvs: [kv("x", "")], count: 1 }) }, "", {
    exit: 3,
    err: 'Error: prefix "/etcdctl-check-datascale/" has keys. Delete with etcdctl del --prefix /etcdctl-check-datascale/ first\n',
  }),
];

test.each(rows.map((each) => [each.line.join(" "), each] as const))("etcdctl %s", async (_, each) => {
  const { line, out, err, exit = 0, calls = [], ...options } = each;
  const [name, ...args] = line;
  const outcome = await etcdctl([...name.split(" "), ...args], options);
  expect({ exit: outcome.exit, out: outcome.out }).toEqual({ exit, out });
  if (err !== undefined) expect(outcome.err).toBe(err);
  expect(outcome.calls.map(({ method }) => method)).toEqual(calls);
});

test("snapshot restore runs etcdutl, with the bbolt backend by default", async () => {
  const { children } = await etcdctl(["snapshot", "restore", "s.db", "--name=n"], etcdutl);
  expect(children[0]?.words).toEqual([
    "/our/etcdutl",
    "snapshot",
    "restore",
    "--data-dir=n.etcd",
    "--name=n",
    "--initial-memory-map-size=0",
    "--write-out=simple",
    "--",
    "s.db",
  ]);
  // Both this server and Go's etcd can start from the bbolt format.
  expect(children[0]?.env).toEqual({ ETCDUTL_BACKEND: "bbolt" });
  const chosen = await etcdctl(["snapshot", "restore", "s.db"], { ...etcdutl, env: { ETCDUTL_BACKEND: "lmdb" } });
  expect(chosen.children[0]?.env).toEqual({ ETCDUTL_BACKEND: "lmdb" });
});

test("every command has a row", () => {
  const tested = new Set(rows.map(({ line }) => line[0]));
  const missing = program()
    .leaves.map(nameBelowRoot)
    .filter((name) => !tested.has(name) && !/^(help|options|completion|context|cluster)/.test(name));
  expect(missing).toEqual([]);
});

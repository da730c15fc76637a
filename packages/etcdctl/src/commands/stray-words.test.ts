import { expect, test } from "vitest";
import { type Answers, etcdctl, etcdError, header } from "../testing/harness.ts";

const done = () => ({ header: header(2) });
const members = [
  { id: 0xa1n, name: "one", clientUrls: ["http://10.0.0.1:2379"], peerUrls: ["http://10.0.0.1:2380"] },
  { id: 0xb2n, name: "two", clientUrls: ["http://db2.example:2379"], peerUrls: ["http://Peer2:2380"] },
];
const answers: Answers = { Put: done, Status: done, Defragment: done, MemberList: () => ({ members }) };

test.each([
  "defrag http://10.0.0.2:2379",
  "defrag --when=size>0 10.0.0.2",
  "endpoint health db2:2379",
  "endpoint health --endpoints=db1:2379 db2:2379",
  "endpoint status db1,db2.example",
  "endpoint hashkv fd00::2",
  "member list [::1]",
  "alarm disarm unix:etcd.sock",
  "auth disable localhost",
  "doctor sts/etcd",
  "lease list statefulset/etcd",
  "check perf pod/etcd-0",
])("%s refuses the address, and names --endpoints", async (line) => {
  const err = expect.stringMatching(/^Error: unexpected argument .* --endpoints/);
  expect(await etcdctl(line.split(" "), { answers })).toMatchObject({ exit: 128, calls: [], err });
});

test("the refusal of an address hides its password", async () => {
  expect((await etcdctl(["defrag", "https://root:hunter2@db2"])).err).toContain("https://root:***@db2");
});

test.each(["defrag extra", "defrag 10", "defrag --cluster=false true", "version 3.5.1", "put db2:2379 10.0.0.2"])(
  "%s is accepted",
  async (line) => {
    expect(await etcdctl(line.split(" "), { answers })).toMatchObject({ exit: 0, err: "" });
  },
);

test.each(["two", "b2", "db2", "peer2", "extra two", "two,one", "two --when=size>0", "two --dry-run"])(
  "defrag %s refuses the member, and names its endpoint",
  async (words) => {
    const { exit, err, calls } = await etcdctl(["defrag", ...words.split(" ")], { answers });
    expect([exit, calls.map(({ method }) => method)]).toEqual([128, ["MemberList"]]);

    const [flag = ""] = /--endpoints=\S+/.exec(err) ?? [];
    const advised = await etcdctl(["defrag", flag], { answers });
    expect(advised.calls.at(-1)).toMatchObject({ method: "Defragment", endpoint: "http://db2.example:2379" });
  },
);

test("defrag with an argument stops if it cannot list the members", async () => {
  const MemberList = () => Promise.reject(etcdError("etcdserver: too many requests"));
  const { exit, err, calls } = await etcdctl(["defrag", "two"], { answers: { ...answers, MemberList } });
  expect([exit, calls.length, err]).toEqual([1, 1, expect.stringContaining("--endpoints")]);
});

test("put refuses a third argument, also in a transaction, and the quotes that it shows work", async () => {
  const refusal = { exit: 128, calls: [], err: expect.stringContaining('as in put key "two words"') };
  expect(await etcdctl(["put", "key", "two", "words"], { answers })).toMatchObject(refusal);
  expect(await etcdctl(["txn"], { answers, stdin: "\nput key two words\n\n\n" })).toMatchObject(refusal);

  const { calls } = await etcdctl(["txn"], { answers: { Txn: done }, stdin: '\nput key "two words"\n\n\n' });
  const value = new TextEncoder().encode("two words");
  expect(calls[0]?.request).toMatchObject({ success: [{ request: { value: { value: Buffer.from(value) } } }] });
});

test("put shows how a boolean flag takes its value, and that form works", async () => {
  const refused = await etcdctl(["put", "k", "v", "--prev-kv", "false"], { answers });
  expect(refused).toMatchObject({ exit: 128, calls: [], err: expect.stringContaining("as in --prev-kv=false") });

  const accepted = await etcdctl(["put", "k", "v", "--prev-kv=false"], { answers });
  expect(accepted).toMatchObject({ exit: 0, calls: [{ request: { value: Buffer.from("v"), prevKv: false } }] });
});

test.each([
  ["k v --prev-kv true", "v"],
  ["k v --insecure-skip-tls-verify false --prev-kv true", undefined],
  ["k v ", "v"],
  ["k --prev-kv true", "true"],
  ["k is true", undefined],
  ["k is true --prev-kv", undefined],
  ["k is --prev-kv=true true", undefined],
  ["--prev-kv true k v", undefined],
])("put %j stores the value %j", async (words, value) => {
  const { exit, calls } = await etcdctl(["put", ...words.split(" ")], { answers });
  const stored = calls.map(({ request }) => Buffer.from(request["value"] as Uint8Array).toString());
  expect([exit, stored]).toEqual(value === undefined ? [128, []] : [0, [value]]);
});

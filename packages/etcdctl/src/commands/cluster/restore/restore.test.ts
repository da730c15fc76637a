// `cluster restore` on hosts in memory.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterAll, beforeEach, expect, it } from "vitest";
import { FakeCluster } from "../../../testing/hosts/cluster.ts";
import { DATA_DIR } from "../../../testing/hosts/host.ts";
import { PLAN, recordFileOf } from "../job/record.ts";
import { COPY } from "../job/snapshot-copy.ts";

const folder = fs.mkdtempSync(path.join(os.tmpdir(), "cluster-restore-"));
const [SNAPSHOT, OTHER_SNAPSHOT] = ["one", "other"].map((name) => {
  fs.writeFileSync(path.join(folder, name), name);
  return path.join(folder, name);
}) as [string, string];
afterAll(() => fs.rmSync(folder, { recursive: true }));

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
});
const host = (name: string) => cluster.host(name);
const all = () => [...cluster.hosts.values()];
const restore = (words = "a b c", options = {}) => cluster.run(["restore", SNAPSHOT, ...words.split(" ")], options);
const onAll = (step: string, names = "abc") => [...names].map((name) => `${step} ${name}`);
const RESTORED = [...onAll("stop etcd on"), ...onAll("write"), ...onAll("start etcd on")];
const RECORD = recordFileOf({ dataDir: DATA_DIR });
const leftovers = () => all().flatMap(({ files }) => [COPY, RECORD].filter((file) => files.has(file)));
const useKubeadm = () => all().map((each) => each.useKubeadm());
const RETIRED_KEY = {
  key: "aescbc:v1:old",
  state: "missing key",
  secrets: 1,
  otherObjects: 0,
  unreadable: ["/s"],
} as const;

async function expectRefusal(error: RegExp, words?: string, options = {}) {
  const outcome = await restore(words, options);
  expect(outcome.err).toMatch(error);
  expect(outcome.err).toMatch(/No member was stopped or restored.\n$/);
  expect([outcome.exit, cluster.events, leftovers(), all().flatMap(({ built }) => built ?? [])]).toEqual([
    1,
    [],
    [],
    [],
  ]);
  return outcome;
}

it("cluster restore stops all, then replaces all, then starts all, and leaves neither a copy nor a plan", async () => {
  const { exit, err } = await restore();
  expect([exit, cluster.events, leftovers()], err).toEqual([0, RESTORED, []]);
});

it("cluster restore stops the leader last, so that it does not wait for a successor", async () => {
  cluster.history.leader = "a";
  const { exit, err } = await restore();
  expect([exit, cluster.events.slice(0, 4)], err).toEqual([0, [...onAll("stop etcd on", "bca"), "write a"]]);
});

it("cluster restore changes nothing in a dry run, after a no, or after Ctrl-C at the question", async () => {
  expect((await restore("a b c --dry-run --yes")).exit).toBe(0);
  expect((await restore("a b c --yes -- --dry-run")).exit).toBe(128);
  await expectRefusal(/Error: aborted/, "a b c", { answer: "n" });
  cluster.after["question"] = cluster.interrupt;
  expect([(await restore()).exit, cluster.events, leftovers()]).toEqual([130, [], []]);
});

it.each<[string, () => unknown, RegExp, string?]>([
  ["the copy would fill a disk", () => Object.assign(host("b"), { freeKb: 100_000 }), /has 102 MB free/],
  ["a host's check fails", () => Object.assign(host("b"), { failing: /"check"/ }), /the dry run has failed on b/],
  ["a copy cannot be stored", () => Object.assign(host("b"), { failing: /__receive/ }), /cannot store \S+ on b/],
  ["a member cannot be built", () => Object.assign(host("c"), { failing: /"build"/ }), /cannot build .* on c/],
  ["a host cannot record the job", () => Object.assign(host("c"), { failing: /\.new" && sync/ }), /json on c/],
  [
    "a lock is lost during the build",
    () => Object.assign(cluster.after, { "build a": () => host("b").lock?.lose() }),
    /run's lock/,
  ],
  [
    "a voter that is left out answers only this machine",
    () => host("c").cutFrom.add("a").add("b"),
    /are still running: c at/,
    "a b -- --initial-cluster a=http://a:2380,b=http://b:2380",
  ],
  [
    "the tools cannot run",
    () => Object.assign(host("b"), { system: "Linux s390x" }),
    /missing on b.*runs Linux s390x/s,
  ],
  ["a voter is not listed", () => {}, /the plan has the members a b c, but the hosts have a b\n/, "a b"],
  [
    "a voter that is left out answers",
    () => {},
    /are still running: c at/,
    "a b -- --initial-cluster a=http://a:2380,b=http://b:2380",
  ],
  [
    "a voter that is left out answers only one host",
    () => host("a").cutFrom.add("c"),
    /are still running: c at/,
    "a b -- --initial-cluster a=http://a:2380,b=http://b:2380",
  ],
  ["a host lacks the unit", () => cluster.kill("a"), /a has no unit other/, "a --unit=other"],
  ["no host has a unit of --stop", () => {}, /no host has the unit other/, "a b c --stop=other"],
  [
    "etcd would start elsewhere",
    () => cluster.kill("a", "b", "c"),
    /starts on \/var\/lib\/etcd, and not on \/other/,
    "/other a b c",
  ],
  [
    "force-new-cluster is set",
    () => Object.assign(host("b").flags, { "force-new-cluster": "true" }),
    /force-new-cluster/,
  ],
  ["a host reaches no other", () => host("a").cutFrom.add("b").add("c"), /a cannot connect to/],
  ["another run has a lock", () => Object.assign(host("b"), { lock: { lose() {} } }), /another cluster command/],
  [
    "a lock is lost during the question",
    () => Object.assign(cluster.after, { question: () => host("b").lock?.lose() }),
    /run's lock/,
  ],
  [
    "an API server lacks a key",
    () => [useKubeadm(), host("a").encryption.push(RETIRED_KEY)],
    /could not read the restored Secrets/,
    "a b c --yes",
  ],
  [
    "the Secrets cannot be checked",
    () => [useKubeadm(), Object.assign(host("a"), { failing: /check encryption/ })],
    /cannot check the encryption/,
  ],
  [
    "Patroni runs elsewhere, and nobody is asked",
    () => cluster.memberKeys.set("/service/shop/members/db", true),
    /Patroni still runs on other hosts: db/,
    "a b c --yes",
  ],
  [
    "the search for Patroni times out, and nobody is asked",
    () => Object.assign(cluster, { patroniSearch: "times out" }),
    /unknown whether Patroni runs on other hosts.*deadline exceeded/s,
    "a b c --yes",
  ],
])("cluster restore stops nothing if %s", async (_, change, error, words) => {
  change();
  await expectRefusal(error, words);
});

it("cluster restore only warns of what is in doubt", async () => {
  host("a").cutFrom.add("b");
  host("c").unitEdit = () => {};
  const { exit, out } = await restore();
  expect([exit, out]).toEqual([
    0,
    expect.stringMatching(/Warning: a cannot connect.*Warning: systemd on c needs a reload/s),
  ]);
});

it("cluster restore refuses its own copy as the snapshot, because it would delete that", async () => {
  const { dev, ino, size } = fs.statSync(SNAPSHOT, { bigint: true });
  host("b").files.set(`${COPY} stat`, `${dev} ${ino} ${size}`).set(COPY, "one");
  expect((await restore()).err).toContain("copy that file elsewhere first");
  expect(leftovers()).toEqual([COPY]);
});

it("cluster restore refuses a plan that it cannot read", async () => {
  host("b").files.set(PLAN, "{");
  expect([(await restore()).err, cluster.events]).toEqual([
    expect.stringContaining("is not the record of a restore"),
    [],
  ]);
});

it("cluster restore prints the command without a lost host, but not without one that refuses the login", async () => {
  host("c").login = "denied";
  expect((await expectRefusal(/cannot log in to c/)).err).not.toContain("--initial-cluster");
  host("c").login = "unreachable";
  cluster.kill("c");
  const { err } = await expectRefusal(/cluster join/);
  const { exit } = await cluster.run(/^ {2}etcdctl cluster (.*)/m.exec(err)![1]!.split(" "));
  const replaced = [...onAll("stop etcd on", "ba"), ...onAll("write", "ab"), ...onAll("start etcd on", "ab")];
  expect([exit, cluster.events]).toEqual([0, replaced]);
});

it("cluster restore leaves out a reinstalled kubeadm node, and says how to add it", async () => {
  useKubeadm();
  cluster.kill("c");
  host("c").hasManifests = false;
  host("c").disks.clear();
  await expectRefusal(/no member on c.* a b -- --initial-cluster a=\S+,b=\S+\n.*kubeadm token create/s);
});

it("cluster restore replaces nothing while one etcd outlives its stop, and starts the others again", async () => {
  host("b").stubborn = "etcd";
  expect((await restore()).err).toMatch(/still runs on b.*started again on a\.\n$/s);
  expect([cluster.events, leftovers()]).toEqual([[...onAll("stop etcd on", "ab"), "start etcd on a"], []]);
});

it("cluster restore replaces nothing while a container of the control plane outlives its stop", async () => {
  useKubeadm();
  host("b").stubborn = "kube-apiserver";
  expect((await restore()).err).toContain("cannot stop the control plane's containers on b");
  expect(cluster.events).toEqual([...onAll("stop kubelet on"), ...onAll("start kubelet on")]);
});

it("cluster restore sends the snapshot to one host before its question, and builds all members before it stops one", async () => {
  const seen: unknown[] = [];
  cluster.after["question"] = () => seen.push(all().map(({ files, built }) => [files.has(COPY), built]));
  cluster.after["stop etcd on a"] = () => seen.push(all().map(({ built }) => built?.snapshot));
  await restore();
  const without = [false, undefined];
  expect(seen).toEqual([
    [[true, undefined], without, without],
    ["one", "one", "one"],
  ]);
});

it("cluster restore builds after the stop, but before any exchange, on a host that has no room until then", async () => {
  host("c").needsStopToBuild = true;
  let before: string[] = [];
  cluster.after["build c"] = () => before.push(...cluster.events);
  const { exit, out } = await restore();
  expect(out).toMatch(/c: member c .*\n {2}Its disk has room for the new member only once etcd has stopped/);
  expect([exit, before]).toEqual([0, onAll("stop etcd on")]);

  before = [];
  cluster.after["question"] = () => Object.assign(host("b"), { needsStopToBuild: true });
  expect(await restore()).toMatchObject({
    exit: 0,
    out: expect.stringContaining("b has room for the new member only"),
  });
});

it.each([
  ["has no data", () => host("a").disks.clear()],
  ["has started as a cluster of its own", () => [host("a").disks.clear(), cluster.launch(host("a"))]],
])("cluster restore takes the members from another host if the first one %s", async (_, change) => {
  cluster.kill("a");
  change();
  const { exit, err } = await restore();
  expect([exit, host("a").data?.history.members.length], err).toEqual([0, 3]);
});

async function restoreAllButC() {
  host("c").lost = /"name":"exchange"/;
  expect((await restore()).err).toContain("The restore is not finished");
  expect(cluster.events.splice(0)).toEqual([...onAll("stop etcd on"), ...onAll("write", "ab")]);
  expect(leftovers()).toEqual([COPY, RECORD, COPY, RECORD, COPY, RECORD]);
  host("c").lost = undefined;
}

it("cluster restore keeps etcd from starting between its stop and its start, also after a reboot", async () => {
  await restoreAllButC();
  for (const name of "abc") cluster.reboot(name);
  expect(cluster.events).toEqual([]);
  expect([(await restore()).exit, all().flatMap(({ files }) => [...files.keys()])]).toEqual([0, []]);
});

it("cluster restart of one host names the restore that blocks it, until its record is deleted", async () => {
  await restoreAllButC();
  const err = expect.stringContaining("an unfinished `cluster restore` keeps etcd from starting on a");
  expect([await cluster.run("restart a"), cluster.events]).toMatchObject([{ exit: 1, err }, []]);

  for (const each of all()) each.files.delete(RECORD);
  cluster.launch(host("b"));
  expect([(await cluster.run("restart a")).exit, cluster.events]).toEqual([0, ["start etcd on a"]]);
});

it("cluster restore warns, and goes on, if it cannot write the drop-in for that", async () => {
  host("b").failing = /RequiresMountsFor/;
  expect(await restore()).toMatchObject({ exit: 0, out: expect.stringContaining("so do not reboot that host") });
});

it("cluster restore goes on with its plan, and keeps the writes that a restored majority has accepted", async () => {
  await restoreAllButC();
  for (const name of "ab") cluster.launch(host(name));
  expect([(await restore()).exit, cluster.events, leftovers()]).toEqual([0, ["write c", "start etcd on c"], []]);
  expect(new Set(all().map(({ data }) => data?.history)).size).toBe(1);
});

it.each([SNAPSHOT, OTHER_SNAPSHOT])(
  "cluster restore keeps its plan, and advises no start, if an old member runs beside restored ones",
  async (file) => {
    await restoreAllButC();
    cluster.launch(host("c"));
    host("c").stubborn = "etcd";
    const { err } = await cluster.run(["restore", file, "a", "b", "c"]);
    expect(err).toMatch(/still runs on c.*keeps etcd from starting/s);
    expect([err.includes("systemctl start"), host("a").isBlocked("etcd"), host("c").isBlocked("etcd")]).toEqual([
      false,
      true,
      true,
    ]);
  },
);

it("cluster restore goes on in the directories that only the processes of the first run have shown", async () => {
  for (const each of all()) each.moreSettings = { doubt: "the unit etcd starts /bin/sh", entries: {} };
  await restoreAllButC();
  const { exit, err } = await restore();
  expect([exit, cluster.events], err).toEqual([0, ["write c", ...onAll("start etcd on")]]);
});

it.each([
  ["c", true],
  ["c:/other", false],
])("cluster restore of %s uses the WAL directory of the first run only with its data directory", async (c, isUsed) => {
  for (const each of all()) each.moreSettings = { doubt: "the unit etcd starts /bin/sh", entries: {} };
  host("c").processFacts = { walDir: "/wal" };
  await restoreAllButC();
  host("c").programs.length = 0;
  await restore(`a b ${c} --dry-run`);
  const check = host("c").programs.find((line) => line.includes("check member"));
  expect(check?.includes("--wal-dir=/wal")).toBe(isUsed);
});

it("cluster restore starts the units that an earlier run has stopped", async () => {
  host("a").unit("etcd")["WantedBy"] = "api.service";
  host("a").unit("api")["ActiveState"] = "active";
  host("c").lost = /"name":"exchange"/;
  await restore();
  host("c").lost = undefined;
  expect([host("a").isActive("api"), (await restore()).exit, host("a").isActive("api")]).toEqual([false, 0, true]);
});

it("cluster restore does not take --yes for a second restore, if the first has left its record", async () => {
  host("a").lost = /^rm -f \S+recovery-/;
  expect(await restore("a b c --yes")).toMatchObject({
    exit: 0,
    err: expect.stringContaining("  etcdctl cluster unblock a\n"),
  });
  host("a").lost = undefined;
  cluster.events.length = 0;
  expect([(await restore("a b c --yes")).err, cluster.events]).toEqual([
    expect.stringContaining("a new one would discard"),
    [],
  ]);
  expect((await restore()).out).toContain("is complete, so this is a new one");
});

it("cluster restore raises the revision above that of every host", async () => {
  host("b").data!.revision = 5000;
  await restore();
  expect(host("a").data?.revision).toBeGreaterThan(5000);
});

it("cluster restore fails unless all members serve the restored data", async () => {
  host("b").exitsWith = "panic";
  const { exit, out, err } = await restore();
  expect([exit, err]).toEqual([
    1,
    expect.stringMatching(/has not shown that all members serve.* doctor --restored r\d+\n$/s),
  ]);
  expect(out).toContain("Waiting up to 120 s for the members to serve\n");
});

it("cluster restore fails while an API server is not ready, or cannot read a Secret", async () => {
  useKubeadm();
  host("b").isApiServerReady = false;
  expect(await restore()).toMatchObject({ exit: 1, err: expect.stringContaining("API server on b is not ready") });
  host("a").encryption.push(RETIRED_KEY);
  expect(await restore("a b c --allow-unreadable-secrets")).toMatchObject({
    exit: 1,
    err: expect.stringContaining(" del /s\n"),
  });
});

it("cluster restore stops Patroni's replicas first, leaves it stopped, and names the last primary", async () => {
  host("a").runPatroni({ timeline: 10 });
  host("b").runPatroni({ timeline: 9, isReplica: true });
  host("c").runPatroni({ store: "consul" });
  const { out } = await restore();
  expect(cluster.events).toEqual(["stop patroni on b", "stop patroni on a", ...RESTORED]);
  expect(out).toMatch(
    /patroni keeps running.*last primary's data.*\n {2}on a: systemctl start patroni\n.*\n {2}on b: /s,
  );
});

it("cluster restore asks about Patroni's members on other hosts", async () => {
  cluster.memberKeys.set("/service/shop/members/db", false);
  await expectRefusal(/Is Patroni stopped on db\? Continue\?/, "a b c", { answer: "n" });
});

it("cluster restore asks about Patroni if the search of a serving cluster times out", async () => {
  cluster.patroniSearch = "times out";
  const { out } = await expectRefusal(/Is Patroni stopped on all other hosts\?/, "a b c", { answer: "n" });
  expect(out).toContain("Warning: cannot search the running cluster for Patroni");
});

it.each<[string, () => unknown]>([
  ["is down", () => cluster.kill("a", "b", "c")],
  ["has no leader, so that no lease ends", () => cluster.kill("b", "c")],
  ["has no leader, and times out", () => Object.assign(cluster, { patroniSearch: "times out" }).kill("b", "c")],
  ["refuses the user", () => Object.assign(cluster, { patroniSearch: "refused" })],
])("cluster restore --yes goes by the snapshot's keys of Patroni if the cluster %s", async (_, change) => {
  cluster.memberKeys.set("/service/shop/members/db", true);
  change();
  const { exit, out, err } = await restore("a b c --yes");
  expect([exit, out], err).toEqual([0, expect.stringMatching(/Warning: .* Patroni .*: db \(shop\)/)]);
});

it("cluster restore warns that it cannot search for Patroni if the members refuse the login", async () => {
  cluster.needsLogin = true;
  const { out } = await restore("a b c --dry-run");
  expect(out).toMatch(/Warning: cannot search the running cluster for Patroni.*needs --user root/s);
});

it("cluster recover searches the survivor for Patroni before it stops anything, and no snapshot yet", async () => {
  cluster.kill("b", "c");
  for (const name of "bc") host(name).disks.clear();
  await cluster.run("recover a b c --dry-run");
  expect(cluster.patroniSearches).toBe(1);
  expect(host("a").programs.filter((line) => line.includes(" get "))).toEqual([]);
});

it("cluster restore does not take a backup job that names the data directory for the unit of a stopped etcd", async () => {
  cluster.kill("a");
  host("a").moreSettings = { doubt: "the unit etcd starts /bin/sh", entries: {} };
  Object.assign(host("a").unit("etcd-nightly"), { Type: "oneshot", Flags: JSON.stringify({ "data-dir": DATA_DIR }) });
  expect((await restore(`${DATA_DIR} a b c --dry-run -w=json`)).out).not.toContain("etcd-nightly");
});

it.each(["restore", "restart", "defrag", "join"])(
  "a dry run of cluster %s starts only programs that are known to change nothing",
  async (command) => {
    const READING = [
      /^(?:cat|stat|realpath|test|date|uname) /,
      /^systemctl (?:show|list-units) /,
      /^(?:crictl ps|kubectl (?:version|.* get)) /,
      /^timeout 20 \/usr\/bin\/etcd --version$/,
      /\betcdctl-ts (?:--\S+ )*(?:__agent (?:patroniMembers|missingMounts|processes|settings|yaml|tlsFiles|dial|clientUrls|view|admit .*"isDryRun":true))/,
      /\betcdutl-ts (?:--\S+ )*(?:check|get|__sha256|__step ."name":"(?:plan|check))\b/,
      /^sh -c file=\$\(sed /,
    ];
    const OWN_FILES =
      /^(?:rm -r?f|sh -c .* sh|etcdutl-ts __receive) \/(?:run\/etcd-ts-cluster|var\/lib\/etcd-(?:restore|ts-tools))/s;
    host("b").useKubeadm();
    host("c").runPatroni();
    if (command === "join") cluster.kill("a");
    const operands = { restore: [SNAPSHOT, "a", "b", "c"], join: ["a"] }[command] ?? ["a", "b", "c"];
    expect((await cluster.run([command, "--dry-run", ...operands])).exit).toBe(0);
    const others = all().flatMap(({ programs }) =>
      programs.filter((line) => ![...READING, OWN_FILES].some((each) => each.test(line))),
    );
    expect([others, cluster.events]).toEqual([[], []]);
  },
);

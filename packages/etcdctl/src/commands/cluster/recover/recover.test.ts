// `cluster recover` on hosts in memory. test/e2e/outage-simulation checks which data survives, also after interruptions.
import { beforeEach, expect, it } from "vitest";
import { FakeCluster } from "../../../testing/hosts/cluster.ts";
import { DATA_DIR, type History, recordOf } from "../../../testing/hosts/host.ts";
import { PLAN } from "../job/record.ts";
import { COPY } from "../job/snapshot-copy.ts";

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
});

const host = (name: string) => cluster.host(name);
const each = (names: string, change: (name: string) => unknown) => [...names].map(change);
const set = (names: string, change: object) => each(names, (name) => Object.assign(host(name), change));
const lose = (names: string) => [cluster.kill(...names), set(names, { login: "unreachable" })];
const wipe = (names: string) => each(names, (name) => [cluster.kill(name), host(name).disks.clear()]);
const setData = (name: string, change: object) => Object.assign(host(name).data!, change);
const writes = () => cluster.events.filter((event) => event.startsWith("write"));
const leftovers = () =>
  [...cluster.hosts.values()].flatMap(({ files }) =>
    [...files.keys()].filter((file) => /snapshot$|\.json$|\.conf$/.test(file)),
  );
const commandsIn = (text: string) => [...text.matchAll(/^ {2}(.*etcdctl .*cluster .*)$/gm)].map(([, line]) => line!);

/** Starts hosts on empty disks, as a cluster with the old IDs. */
function refound(names: string, revision: number): void {
  wipe(names);
  const history: History = { id: "1", members: [..."abc"].map((name) => recordOf(name)), alarms: [] };
  for (const name of names) {
    host(name).disks.set(DATA_DIR, { history, memberId: name, revision, hasServed: true });
    cluster.launch(host(name));
  }
}

function addFlannel(name: string): void {
  host(name).unit("etcd")["RequiredBy"] = "flannel";
  host(name).unit("flannel")["ActiveState"] = "active";
}

async function expectRefusal(line: string, error: RegExp, options = {}) {
  const { exit, err } = await cluster.run(line, options);
  expect(err).toMatch(error);
  expect([exit, cluster.events, leftovers()]).toEqual([1, [], []]);
}

/** Checks that these hosts are the voters of one cluster, and that the first was restored from this snapshot. */
function expectRecovered(names: string, origin: string): void {
  const { history, origin: restored } = host(names[0]!).data!;
  const voters = history.members.filter(({ isLearner }) => !isLearner).map(({ name }) => name);
  expect([restored, voters.join(""), cluster.running(history).length]).toEqual([origin, names, names.length]);
  expect(leftovers()).toEqual([]);
}

async function recover(line: string, options = {}) {
  const outcome = await cluster.run(line, options);
  expect(outcome.exit, outcome.err + outcome.out).toBe(0);
  return outcome;
}

it("cluster recover serves from the newest data before any other host joins, and no database passes this machine", async () => {
  cluster = new FakeCluster("abcde");
  lose("de");
  wipe("c");
  setData("b", { revision: 120, defect: "killed" });
  const { out, err } = await recover("recover c a b");
  expectRecovered("bca", "revision 120 of b");
  expect(cluster.events.filter((event) => /^(?:write|start)/.test(event))).toEqual(
    each("bca", (name) => [`write ${name}`, `start etcd on ${name}`]).flat(),
  );
  expect(err).toMatch(/^Are the voters that are left out gone for good.*Continue\? .y.N. \n$/);
  expect(out).toMatch(/data of b, up to its revision 120. Any later write.*Left out: d, e. Keep etcd from starting/s);
  expect(each("ab", (name) => host(name).disks.size)).toEqual([2, 2]);

  const [, file] = /ssh -- b cat (\S+) >/.exec(out)!;
  expect(host("b").files.get(file!)).toBe("revision 120 of b");
  expect(host("b").programs.find((line) => line.includes("--print-commands"))).toContain("--drop-short-leases");
  const streams = [...cluster.hosts.values()].flatMap(({ programs }) =>
    programs.filter((line) => / cat$|^cat -- |__receive/.test(line)),
  );
  expect(streams).toEqual([]);
});

it("cluster recover prints the documented fields", async () => {
  wipe("bc");
  const json = JSON.parse((await recover("recover a b c --yes -w=json")).out);
  expect(Object.keys(json).sort().join(" ")).toBe(
    "apiServersUnknown findings hasUncheckedSecrets hosts isChanged isResumed leftOut oldData patroniElsewhere restored revision snapshot snapshotData source startFirst toJoin",
  );
  expect(json.snapshot).toMatch(/^a:\/var\/lib\/etcd-restore\/recovered-\w+\.db$/);
  expect(json.hosts.map(({ stateBefore }: { stateBefore: string }) => stateBefore)).toEqual(["old", "none", "none"]);
});

it("cluster recover names all that it drops before its question", async () => {
  wipe("bc");
  cluster.history.alarms.push({ memberId: "b", alarm: "NOSPACE" }, { memberId: "b", alarm: "CORRUPT" });
  const { out } = await recover("recover a b c --dry-run --yes");
  expect(out).toMatch(/only one disk has the new writes.*leases of up to 300 s.*alarm NOSPACE and CORRUPT/s);
});

it("cluster recover takes a learner's data if that is the newest, and leaves another learner to join", async () => {
  cluster = new FakeCluster("abcde");
  for (const member of cluster.history.members.slice(3)) Object.assign(member, { isLearner: true });
  setData("d", { revision: 120 });
  lose("bc");
  const { out } = await recover("recover a d e");
  cluster.reboot("e");
  expect([host("e").process, commandsIn(out)]).toEqual([undefined, ["etcdctl cluster join e"]]);
  await recover("join e");
  expectRecovered("dae", "revision 120 of d");
});

it("cluster recover leaves out a reinstalled kubeadm node, and says how to add it", async () => {
  each("abc", (name) => host(name).useKubeadm());
  wipe("bc");
  host("c").hasManifests = false;
  expect((await recover("recover a b c")).out).toMatch(/c is not a Kubernetes node.*kubeadm token create/s);
  expectRecovered("ab", "revision 100 of a");
});

it("cluster recover changes nothing in a dry run, after a no, or for a cluster that serves", async () => {
  await recover("recover a b c --yes");
  wipe("bc");
  await recover("recover a b c --dry-run --yes");
  await expectRefusal("recover a b c", /Error: aborted/, { answer: "n" });
});

it.each<[string, () => unknown, string, RegExp]>([
  ["the cluster has a leader", () => wipe("b"), "a b c", /has a leader.*cluster join b\n/s],
  ["a majority serves out of this host's reach", () => host("a").cutFrom.add("b").add("c"), "a", /has a leader/],
  [
    "a voter that is left out answers only this machine",
    () => [wipe("c"), host("a").cutFrom.add("b")],
    "a c",
    /b .* is still running/s,
  ],
  [
    "a voter that is left out answers only the hosts",
    () => [wipe("c"), cluster.kill("a"), Object.assign(cluster, { isOutOfReach: true })],
    "a c",
    /b .* is still running/s,
  ],
  ["a listed host is unreachable", () => lose("bc"), "a b c", /Only if they are gone for good.*cluster recover a\n/s],
  [
    "a listed host refuses the key",
    () => [wipe("bc"), set("c", { login: "denied" })],
    "a b c",
    /^(?!.*cluster recover).*Fix SSH access to c/s,
  ],
  [
    "the hosts have a quorum",
    () => cluster.kill("a", "b", "c"),
    "a b c --yes",
    /data of a quorum.*cluster restart a b c\n.*without --yes/s,
  ],
  [
    "several clusters have keys",
    () => refound("bc", 7),
    "a b c",
    /Split brain.*which has a leader.*join --replace a\n.*--from=a /s,
  ],
  [
    "the chosen cluster has a leader",
    () => refound("bc", 7),
    "a b c --from=c",
    /has a leader.*cluster join --replace a\n/s,
  ],
  [
    "another cluster serves",
    () => refound("bc", 7),
    "a b c --from=a --yes",
    /would stop the cluster that serves on b, c.*without --yes/s,
  ],
  [
    "the chosen host has no keys",
    () => refound("bc", 1),
    "a b c --from=b",
    /b is not among the hosts that have keys\nGive --from one of these: a\n/,
  ],
  [
    "the source has a CORRUPT alarm",
    () => [wipe("bc"), cluster.history.alarms.push({ memberId: "a", alarm: "CORRUPT" })],
    "a b c --yes",
    /CORRUPT alarm is raised against a.*without --yes/s,
  ],
  ["no host has keys", () => wipe("abc"), "a b c", /cluster restore SNAPSHOT a b c\n/],
  [
    "a directory cannot be read",
    () => [cluster.kill("b"), wipe("c"), set("b", { failing: /__trace/ })],
    "a b c",
    /b cannot be read, and may be the newest/,
  ],
  [
    "the source's tools lack lmdb",
    () => [wipe("bc"), set("a", { failing: /salvage/ })],
    "a b c",
    /installed tools cannot write a snapshot on a/,
  ],
  [
    "the source would remove the others",
    () => [wipe("bc"), Object.assign(host("a").flags, { "force-new-cluster": "true" })],
    "a b c",
    /force-new-cluster/,
  ],
])("cluster recover stops nothing if %s", async (_, change, words, error) => {
  change();
  await expectRefusal(`recover ${words}`, error);
});

it("cluster recover stops nothing if the majority returns while the question waits", async () => {
  cluster.kill("b", "c");
  cluster.after["question"] = () => cluster.launch(host("b"));
  await expectRefusal("recover a", /has a leader/);
});

it("cluster recover does not touch a restore that is unfinished", async () => {
  wipe("bc");
  host("a").files.set(
    PLAN,
    '{"key":"","since":"","plan":{"anyMachine":{"restored":"r:1000","members":["b"],"flags":[]}},"units":[]}',
  );
  expect([(await cluster.run("recover a b c")).err, cluster.events]).toEqual([
    expect.stringContaining("`cluster restore` is unfinished"),
    [],
  ]);
});

it("cluster recover lets a person recover an intact quorum, after it has printed the restart", async () => {
  cluster.kill("a", "b", "c");
  const { out, err } = await recover("recover a b c");
  expect([commandsIn(out), err]).toEqual([
    ["etcdctl cluster restart a b c"],
    expect.stringContaining("only if those members cannot start"),
  ]);
  expectRecovered("abc", "revision 100 of a");
});

it.each<[string, () => unknown, RegExp, string]>([
  ["a smaller quota", () => (host("b").flags["quota-backend-bytes"] = "1"), /b has a quota of 1 B/, "2 of 3"],
  ["force-new-cluster", () => (host("b").flags["force-new-cluster"] = "true"), /force-new-cluster is set/, "2 of 3"],
  ["no login", () => Object.assign(cluster, { needsLogin: true }), /--user is missing/, "1 of 3"],
])(
  "cluster recover names %s in its plan, serves anyway, and prints the join that is left",
  async (_, change, obstacle, count) => {
    wipe("bc");
    change();
    const { exit, out } = await cluster.run("recover a b c --yes");
    expect(out.split("Stopping")[0]).toMatch(obstacle);
    expect([exit, out, host("a").isActive("etcd")]).toEqual([
      1,
      expect.stringContaining(`serves with ${count} members`),
      true,
    ]);

    cluster.reboot("b");
    expect(host("b").process).toBeUndefined();
    host("b").flags = {
      ...host("c").flags,
      name: "b",
      "initial-advertise-peer-urls": "http://b:2380",
      "advertise-client-urls": "http://b:2379",
    };
    for (const line of commandsIn(out))
      expect((await cluster.paste(line, { env: { ETCDCTL_USER: "root:x" } })).exit).toBe(0);
    expect([cluster.running(host("a").data!.history).length, leftovers()]).toEqual([3, []]);
  },
);

it("cluster recover takes enable-v2 for no obstacle", async () => {
  wipe("bc");
  host("b").flags["enable-v2"] = "true";
  await recover("recover a b c --yes");
});

it.each(["damaged", "v2"])(
  "cluster recover takes no --yes for newest data that is %s, and starts again only what is intact",
  async (defect) => {
    cluster = new FakeCluster("abcdefg");
    lose("defg");
    cluster.kill("c");
    setData("a", { revision: 120, defect });
    host("b").files.set("/db", "the database of b");
    const { exit, err } = await cluster.run("recover a b c --yes");
    expect(err).toMatch(/may lack keys.*without --yes.*No member was restored/s);
    const starts = cluster.events.filter((event) => event.startsWith("start"));
    expect([exit, writes(), starts]).toEqual([
      1,
      [],
      each(defect === "v2" ? "ab" : "b", (name) => `start etcd on ${name}`),
    ]);
    expect(each("abc", (name) => host(name).isBlocked("etcd"))).toEqual([false, false, false]);

    expect([(await cluster.run("recover a b c", { answer: "y\nn" })).exit, writes()]).toEqual([1, []]);
    expect((await recover("recover a b c", { answer: "y\ny" })).out).toMatch(/revision 120\..*\n2 keys may be wrong/);
    expectRecovered("abc", `revision 120 of a${defect === "v2" ? "" : ", with the database of b"}`);
  },
);

it("cluster recover offers the data of the other hosts if the newest may lack keys", async () => {
  cluster.kill("a", "b", "c");
  each("abc", (name) => setData(name, { defect: "damaged" }));
  setData("a", { revision: 120 });
  const [line] = commandsIn((await cluster.run("recover a b c --yes")).err);
  expect((await cluster.paste(line!, { answer: "y\ny" })).exit).toBe(0);
  expectRecovered("bc", "revision 100 of b");
});

it.each<[string, () => unknown, RegExp]>([
  ["the source has no room", () => set("a", { freeKb: 1000 }), /Free disk space/],
  ["one host cannot record the plan", () => set("c", { failing: /"planned"/ }), /cannot write \S+ on c/],
  [
    "another host's API server could not read the Secrets",
    () => {
      each("abc", (name) => host(name).useKubeadm());
      host("c").apiServerFlags = { "encryption-provider-config": "/enc.yaml" };
      host("c").files.set("/enc.yaml", "lacks a key");
    },
    /c:\/enc.yaml lacks that key/,
  ],
])("cluster recover replaces nothing, and starts the survivor again, if %s", async (_, change, error) => {
  wipe("bc");
  addFlannel("a");
  change();
  const { err } = await cluster.run("recover a b c");
  expect([err, err]).toEqual([expect.stringMatching(error), expect.stringContaining("started again on a")]);
  expect([writes(), leftovers(), host("a").process !== undefined, host("a").isActive("flannel")]).toEqual([
    [],
    [],
    true,
    true,
  ]);
  expect([...host("a").files.keys()].filter((file) => file.includes("encryption"))).toEqual([]);
});

it("cluster recover replaces nothing while a survivor outlives its stop", async () => {
  wipe("bc");
  host("a").stubborn = "etcd";
  expect([(await cluster.run("recover a b c")).err, writes()]).toEqual([
    expect.stringContaining("etcd still runs on a"),
    [],
  ]);
});

it("cluster recover stops Patroni and the units of --stop on all hosts before the source starts", async () => {
  wipe("bc");
  each("abc", (name) => host(name).runPatroni({ isReplica: name !== "c", timeline: name === "c" ? 2 : 1 }));
  host("b").unit("scheduler")["ActiveState"] = "active";
  const { out } = await recover("recover a b c --stop=scheduler --yes");
  const before = cluster.events.slice(0, cluster.events.indexOf("write a"));
  expect(before.filter((event) => /patroni|scheduler/.test(event))).toEqual(
    ["patroni on a", "patroni on b", "scheduler on b", "patroni on c"].map((unit) => `stop ${unit}`),
  );
  expect(out).toMatch(/Start it first on this host.*\n {2}on c: systemctl start patroni/);
});

it("cluster recover asks again if Patroni may run on other hosts", async () => {
  wipe("bc");
  cluster.memberKeys.set("/service/shop/members/db", false);
  const { err } = await cluster.run("recover a b c", { answer: "y\nn" });
  expect([err, writes()]).toEqual([expect.stringContaining("Is Patroni stopped on db?"), []]);
});

it.each(["a", "b"])(
  "cluster recover resumes after a lost connection to %s at each step, and starts the units that it has stopped",
  async (name) => {
    const stage = () => {
      cluster = new FakeCluster();
      wipe("bc");
      each("ab", addFlannel);
    };
    stage();
    await recover("recover a b c --yes");
    const { programs } = host(name);
    const changing = [...programs.keys()].filter((at) =>
      /\.new|etcd-ts-blocked|^systemctl st|^rm |ln -f|__step|__join|salvage/.test(programs[at]!),
    );
    expect(changing.length).toBeGreaterThan(8);

    for (const at of changing) {
      stage();
      const cut = host(name);
      cut.lost = { test: () => cut.programs.length > at };
      await cluster.run("recover a b c --yes");
      cut.lost = undefined;
      const { exit, err, out } = await cluster.run("recover a b c --yes");
      const state = [
        exit,
        leftovers().filter((file) => file !== COPY),
        host("a").data?.origin,
        host("a").disks.size,
        cut.isActive("flannel"),
      ];
      expect(state, `${programs[at]}\n${err}${out}`).toEqual([0, [], "revision 100 of a", 2, true]);
      expect(host("a").data?.history.members.map(({ isLearner }) => isLearner)).toEqual([false, false, false]);
    }
  },
);

/** The call that lifts a drop-in gives the script no content. */
const UNBLOCKING = /etcd-ts-blocked\.conf (?: |$)/;

/** Leaves a as it was, or restored but not started. */
async function interruptRecovery(line: string, step: RegExp): Promise<void> {
  const cut = host("a");
  cut.lost = { test: () => cut.programs.some((each) => step.test(each)) };
  await cluster.run(line);
  cut.lost = undefined;
}

it("cluster recover compares all listed hosts again, until its source is replaced", async () => {
  cluster = new FakeCluster("abcde");
  lose("bcde");
  setData("b", { revision: 130 });
  await interruptRecovery("recover a", /"name":"exchange"/);
  host("b").login = "works";
  await recover("recover a b --yes");
  expectRecovered("ba", "revision 130 of b");
});

it.each<[string, string, () => unknown]>([
  ["a host that it has not compared", "recover a", () => set("b", { login: "works" })],
  ["an old member that has taken writes since", "recover a b", () => setData("b", { revision: 130 })],
])("cluster recover lets the operator choose between its restored source and %s", async (_, line, change) => {
  cluster = new FakeCluster("abcde");
  lose(line.endsWith("b") ? "cde" : "bcde");
  await interruptRecovery(line, UNBLOCKING);
  change();
  expect([(await cluster.run("recover a b --yes")).err, writes()]).toEqual([
    expect.stringContaining("Split brain"),
    ["write a"],
  ]);
});

it("cluster recover lifts no block while it cannot see the host that an earlier run has restored", async () => {
  cluster.kill("a", "b", "c");
  await interruptRecovery("recover a b c", UNBLOCKING);
  lose("a");
  expect((await cluster.run("recover b c", { answer: "n" })).exit).toBe(1);
  expect(each("bc", (name) => host(name).isBlocked("etcd"))).toEqual([true, true]);
  expect((await cluster.run("restart b c")).err).toContain("keeps etcd from starting on b, c");
});

it("cluster recover restores its source again if that was cut off between the two directories", async () => {
  wipe("bc");
  await interruptRecovery("recover a b c", /"name":"exchange"/);
  wipe("a");
  await recover("recover a b c --yes");
  expectRecovered("abc", "revision 100 of a");
});

it("cluster recover prints the result of a recovery that was interrupted after the start", async () => {
  lose("bc");
  await interruptRecovery("recover a", /"isBlocked":false/);
  expect((await recover("recover a --yes")).out).toMatch(/revision 100.*Left out: b, c/s);
  expectRecovered("a", "revision 100 of a");
});

it("cluster recover joins further empty hosts that a repeated run lists", async () => {
  lose("bc");
  await interruptRecovery("recover a", UNBLOCKING);
  wipe("bc");
  set("bc", { login: "works" });
  await recover("recover a b c --yes");
  expectRecovered("abc", "revision 100 of a");
});

it("cluster recover does not restore its source again if it cannot read what that has", async () => {
  wipe("bc");
  await interruptRecovery("recover a b c", UNBLOCKING);
  set("a", { failing: /__trace/ });
  expect([(await cluster.run("recover a b c --yes")).err, writes()]).toEqual([
    expect.stringContaining("cannot be read"),
    ["write a"],
  ]);
});

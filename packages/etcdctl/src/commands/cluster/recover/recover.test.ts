// `cluster doctor` and `cluster recover` on hosts in memory.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { FakeCluster } from "../../../testing/hosts/cluster.ts";
import { DATA_DIR, type History, recordOf } from "../../../testing/hosts/host.ts";
import { COPY, PLAN, RECOVERY } from "../common/state-files.ts";

let cluster: FakeCluster;
let folder: string;
const home = process.cwd();
beforeEach(() => {
  cluster = new FakeCluster();
  folder = fs.mkdtempSync(path.join(os.tmpdir(), "recover-"));
  process.chdir(folder);
});
afterEach(() => {
  process.chdir(home);
  fs.rmSync(folder, { recursive: true });
});

const host = (name: string) => cluster.host(name);
const each = (names: string, change: (name: string) => unknown) => [...names].map(change);
const lose = (names: string) =>
  each(names, (name) => [cluster.kill(name), Object.assign(host(name), { login: "unreachable" })]);
const wipe = (names: string) => each(names, (name) => [cluster.kill(name), host(name).disks.clear()]);
const setData = (name: string, change: object) => Object.assign(host(name).data!, change);
const writes = () => cluster.events.filter((event) => event.startsWith("write"));
const leftovers = () =>
  [...cluster.hosts.values()].flatMap(({ files }) => [COPY, PLAN, RECOVERY].filter((file) => files.has(file)));
const commandsIn = (text: string) => [...text.matchAll(/^ {2}etcdctl cluster (.*)$/gm)].map(([, line]) => line!);

/** Starts hosts on empty disks, as a cluster with the old IDs. */
function refound(names: string, revision: number): void {
  wipe(names);
  const history: History = { id: "1", members: [..."abc"].map((name) => recordOf(name)), alarms: [] };
  for (const name of names) {
    host(name).disks.set(DATA_DIR, { history, memberId: name, revision, hasServed: true });
    cluster.launch(host(name));
  }
}

async function expectRefusal(line: string, error: RegExp, options = {}) {
  const { exit, err } = await cluster.run(line, options);
  expect(err).toMatch(error);
  expect([exit, cluster.events, leftovers()]).toEqual([1, [], []]);
  return err;
}

/** Checks that these hosts serve as one cluster, from this snapshot. */
function expectRecovered(names: string, origin: string): void {
  const { history } = host(names[0]!).data!;
  expect(cluster.running(history).map(({ address, data }) => [address, data?.origin])).toEqual(
    each(names, (name) => [name, origin]),
  );
  expect([history.members.length, leftovers()]).toEqual([names.length, []]);
}

async function recover(line: string, options = {}) {
  const outcome = await cluster.run(line, options);
  expect(outcome.exit, outcome.err).toBe(0);
  return outcome;
}

/** Leaves a and b restored, and c empty. */
async function interruptRecovery(): Promise<void> {
  wipe("bc");
  host("c").lost = /--yes/;
  await cluster.run("recover a b c");
  host("c").lost = undefined;
}

describe("cluster doctor", () => {
  const doctor = async (hosts = "a b c") => {
    const { exit, out, err } = await cluster.run(`doctor ${hosts} -w=json`);
    expect([cluster.events, leftovers()], err).toEqual([[], []]);
    const { next, ...rest } = JSON.parse(out);
    expect(exit).toBe(next.kind === "none" ? 0 : 1);
    return {
      ...rest,
      next,
      step: next.commands
        .map((line: string) => line.replace(/^etcdctl (?:cluster |.* (?=space|doctor))/, ""))
        .join("; "),
    };
  };

  it("prints a line for each host, and exits with 0 if all serve, also beside another cluster command", async () => {
    host("b").lock = { lose() {} };
    const { exit, out } = await cluster.run("doctor a b c");
    expect([exit, out]).toEqual([
      0,
      expect.stringMatching(
        /^HOST .*\na +a +serves +3.5.30 +100 +in use +10 GB\n.*\nc +c +leads .*\n\nAll members serve/,
      ),
    ]);
  });

  it.each<[string, () => unknown, string, RegExp?]>([
    ["one member is stopped", () => cluster.kill("b"), "restart b"],
    ["all are stopped", () => cluster.kill("a", "b", "c"), "restart a b c"],
    [
      "one has exited",
      () => [cluster.kill("b"), Object.assign(host("b"), { exitsWith: '{"level":"fatal","msg":"no","error":"why"}' })],
      "restart b",
      /b last exited with: no: why/,
    ],
    ["one is empty", () => wipe("b"), "join b"],
    [
      "one is set aside",
      () => [wipe("b"), Object.assign(host("b"), { failing: /__trace/ })],
      "join b",
      /cannot read b/,
    ],
    [
      "systemd has not loaded an edit",
      () => Object.assign(host("b"), { unitEdit() {} }),
      "doctor a b c",
      /systemd on b needs a reload/,
    ],
    [
      "two are empty, and need a reload",
      () => [wipe("bc"), Object.assign(host("b"), { unitEdit() {} })],
      "recover a b c",
    ],
    [
      "two lead an empty cluster, and the third cannot be read",
      () => [refound("bc", 1), cluster.kill("a"), Object.assign(host("a"), { failing: /__trace/ })],
      "doctor a b c",
    ],
    ["one is damaged", () => [cluster.kill("b"), setData("b", { defect: "damaged" })], "join b"],
    ["one was removed", () => [cluster.kill("b"), cluster.history.members.splice(1, 1)], "join b"],
    [
      "one has an older copy",
      () => [cluster.kill("b"), Object.assign(host("b"), { exitsWith: "panic: tocommit(9) is out of range" })],
      "join b",
    ],
    ["one runs as an empty cluster", () => [wipe("b"), cluster.launch(host("b"))], "join b"],
    ["one is empty, and the others are stopped", () => [wipe("b"), cluster.kill("a", "c")], "restart a c"],
    ["two are stopped, and the third waits for them", () => cluster.kill("a", "b"), "restart a b"],
    [
      "one is lost, and another has an older copy",
      () => [
        lose("c"),
        cluster.kill("b"),
        Object.assign(host("b"), { exitsWith: "panic: tocommit(9) is out of range" }),
      ],
      "recover a b",
    ],
    ["two are empty", () => wipe("bc"), "recover a b c"],
    ["two lead an empty cluster with the old IDs", () => refound("bc", 1), "recover a b c"],
    ["clients have written to those two", () => refound("bc", 7), "recover --from=a a b c; recover --from=b a b c"],
    [
      "one has another history with keys",
      () => [wipe("b"), cluster.launch(host("b")), setData("b", { revision: 2 })],
      "recover --from=a a b c; recover --from=b a b c",
    ],
    ["all are empty", () => wipe("abc"), "restore SNAPSHOT a b c"],
    ["two are empty, and the third is unreachable", () => [wipe("ab"), lose("c")], "doctor a b c"],
    ["all are unreachable", () => lose("abc"), "doctor a b c"],
    ["one is unreachable", () => lose("c"), "doctor a b c", /c .* does not answer them, or this machine/],
    [
      "a majority serves behind a firewall",
      () => each("bc", (name) => [Object.assign(host(name), { login: "denied" }), host(name).cutFrom.add("a")]),
      "restart a",
      /a cannot connect to b.*member b .* serves/s,
    ],
    ["a link is cut", () => host("a").cutFrom.add("b"), "doctor a b c", /a cannot connect to b/],
    [
      "a disk is full",
      () => [cluster.kill("b"), Object.assign(host("b"), { freeKb: 0 })],
      "restart b",
      /b:\S+ has 0 B free/,
    ],
    [
      "a member would not start again",
      () => Object.assign(host("b").flags, { "force-new-cluster": "true" }),
      "doctor a b c",
      /force-new-cluster/,
    ],
    [
      "systemd has rejected a unit",
      () => Object.assign(host("b").unit("etcd"), { LoadState: "bad-setting" }),
      "doctor a b c",
      /bad-setting/,
    ],
    [
      "a directory cannot be read, and another is empty",
      () => [cluster.kill("b"), wipe("c"), Object.assign(host("b"), { failing: /__trace/ })],
      "doctor a b c",
      /cannot read b:/,
    ],
    ["the database is full", () => cluster.history.alarms.push({ memberId: "a", alarm: "NOSPACE" }), "space recover"],
    ["a member is corrupt", () => cluster.history.alarms.push({ memberId: "a", alarm: "CORRUPT" }), "doctor --hashes"],
  ])("advises the step that loses least if %s", async (_, change, expected, cause = /^/) => {
    change();
    const { step, causes } = await doctor();
    expect([step, causes.join("\n")]).toEqual([expected, expect.stringMatching(cause)]);
  });

  it("advises a recovery without hosts only on the condition that they are gone", async () => {
    lose("bc");
    const { step, next, hosts } = await doctor();
    expect([step, next.text]).toEqual([
      "recover a",
      expect.stringMatching(/Bring those hosts back.*Only if they are gone for good, and etcd cannot start there/),
    ]);
    expect(hosts[1]).toEqual({ host: "b", state: "unreachable" });
  });

  it("does not pass members that it has not examined, and advises no recovery beside one that runs", async () => {
    expect((await doctor("a")).step).toBe("doctor a b c");
    cluster = new FakeCluster("abcde");
    lose("cde");
    expect((await doctor("a")).step).toBe("doctor a b c d e");
  });

  it("names the way on for a member that keeps exiting", async () => {
    cluster.kill("b");
    host("b").exitsWith = "panic: unknown";
    expect((await doctor()).next.text).toMatch(/If it exits again.*cluster join/);
  });

  it("starts no member beside hosts that it has not examined, and that serve less than that member has", async () => {
    cluster.kill("a");
    refound("bc", 1);
    expect((await doctor("a")).step).toBe("doctor a b c");
  });

  it("advises finishing a recovery that was interrupted, and no start", async () => {
    await interruptRecovery();
    const [line] = commandsIn((await cluster.run("doctor a b c")).out);
    expect(line).toBe("recover a b c");
    await recover(line!);
    expectRecovered("abc", "revision 100 of a");
  });

  it("advises finishing a restore that was interrupted, and no start", async () => {
    fs.writeFileSync("backup.db", "backup");
    host("c").lost = /--yes/;
    await cluster.run("restore backup.db a b c");
    host("c").lost = undefined;
    expect(commandsIn((await cluster.run("doctor a b c")).out)).toEqual(["restore SNAPSHOT a b c"]);
  });

  it("reports the unit, the log and the disk of a host on which the tools cannot run", async () => {
    cluster.kill("b");
    Object.assign(host("b"), { system: "Linux s390x", exitsWith: "panic: no space left on device", freeKb: 0 });
    const { hosts, causes, next } = await doctor();
    expect([hosts[1], next.kind]).toEqual([{ host: "b", state: "stopped", freeBytes: 0 }, "make room"]);
    expect(causes.join()).toMatch(/s390x.*0 B free.*no space left/s);
  });

  it("removes only its own directory of tools", async () => {
    await doctor();
    expect(
      host("a")
        .programs.filter((line) => line.includes("rm -"))
        .join(),
    ).toMatch(/^[^,]* sh \/var\/lib\/etcd-ts-tools\.[\w-]+ \S+$/);
  });

  it.each([() => lose("bc"), () => wipe("bc"), () => refound("bc", 1), () => refound("bc", 7)])(
    "ends an outage by its advice alone (%#)",
    async (change) => {
      change();
      const [line] = commandsIn((await cluster.run("doctor a b c")).out);
      await recover(line!);
      expect([
        host("a").data?.origin,
        (await cluster.run(line!.replace(/recover( --from=a)?/, "doctor"))).exit,
      ]).toEqual(["revision 100 of a", 0]);
    },
  );
});

describe("cluster recover", () => {
  it("restores the listed hosts from the newest data, in any order, and keeps the old data and the snapshot", async () => {
    cluster = new FakeCluster("abcde");
    lose("de");
    wipe("c");
    setData("b", { revision: 120, defect: "killed" });
    const { out, err } = await recover("recover c a b");
    expectRecovered("abc", "revision 120 of b");
    expect(err).toMatch(/^Are the voters that are left out gone for good.*Continue\? .y.N. \n$/);
    expect(out).toMatch(/data of b, up to its revision 120. Any later write.*Left out: d, e. Keep etcd from starting/s);
    expect(each("ab", (name) => host(name).disks.size)).toEqual([2, 2]);

    const [file] = fs.readdirSync(".");
    expect([fs.readFileSync(file!, "utf8"), out.includes(file!)]).toEqual(["revision 120 of b", true]);
    if (process.platform !== "win32") expect(fs.statSync(file!).mode & 0o777).toBe(0o600);
    expect(host("b").programs.find((line) => line.includes("--print-commands"))).toContain("--drop-short-leases");
  });

  it("takes a learner's data if that is the newest, and lets the learner join afterwards", async () => {
    cluster = new FakeCluster("abcd");
    Object.assign(cluster.history.members[3]!, { isLearner: true });
    setData("d", { revision: 120 });
    lose("bc");
    const { out } = await recover("recover a d");
    expectRecovered("a", "revision 120 of d");
    await recover(commandsIn(out)[0]!);
    expect(host("a").data?.history.members).toHaveLength(2);
  });

  it("leaves out a reinstalled kubeadm node, and says how to add it", async () => {
    each("abc", (name) => host(name).useKubeadm());
    wipe("bc");
    host("c").hasManifests = false;
    expect((await recover("recover a b c")).out).toMatch(/c is no node of Kubernetes.*kubeadm token create/s);
    expectRecovered("ab", "revision 100 of a");
  });

  it("changes nothing in a dry run, after a no, or for a cluster that serves", async () => {
    await recover("recover a b c --yes");
    wipe("bc");
    await recover("recover a b c --dry-run --yes");
    await expectRefusal("recover a b c", /Error: aborted/, { answer: "n" });
    expect(fs.readdirSync(".")).toEqual([]);
  });

  it.each<[string, () => unknown, string, RegExp]>([
    ["the cluster has a leader", () => wipe("b"), "a b c", /has a leader.*cluster join b\n/s],
    ["a majority serves out of this host's reach", () => host("a").cutFrom.add("b").add("c"), "a", /has a leader/],
    [
      "a voter that is left out answers only this machine",
      () => [wipe("c"), host("a").cutFrom.add("b")],
      "a c",
      /still answer: b .*List their hosts too/s,
    ],
    ["a listed host is unreachable", () => lose("bc"), "a b c", /Only if it is gone for good.*cluster recover a\n/s],
    [
      "the hosts have a quorum, and nobody is asked",
      () => cluster.kill("a", "b", "c"),
      "a b c --yes",
      /data of a quorum.*cluster restart a b c\n.*without --yes/s,
    ],
    [
      "several clusters have keys",
      () => refound("bc", 7),
      "a b c",
      /2 clusters have keys.*revision 100:\n.*--from=a .*revision 7, which has a leader:\n.*--from=b /s,
    ],
    [
      "the chosen one of those has a leader",
      () => refound("bc", 7),
      "a b c --from=c",
      /has a leader.*stop etcd on a, and rename.*cluster join a\n/s,
    ],
    [
      "the chosen host has no keys",
      () => refound("bc", 1),
      "a b c --from=b",
      /b is not among the hosts that have keys.*--from=a/s,
    ],
    ["no host has keys", () => wipe("abc"), "a b c", /cluster restore SNAPSHOT a b c\n/],
    [
      "a directory cannot be read",
      () => [cluster.kill("b"), wipe("c"), Object.assign(host("b"), { failing: /__trace/ })],
      "a b c",
      /may have the newest data.*recover a c\n/s,
    ],
    [
      "a restored member would not start",
      () => [wipe("bc"), Object.assign(host("b").flags, { "force-new-cluster": "true" })],
      "a b c",
      /force-new-cluster/,
    ],
  ])("stops nothing if %s", async (_, change, words, error) => {
    change();
    await expectRefusal(`recover ${words}`, error);
  });

  it("stops nothing if the majority returns while the question waits", async () => {
    cluster.kill("b", "c");
    cluster.after["question"] = () => cluster.launch(host("b"));
    await expectRefusal("recover a", /has a leader/);
  });

  it("does not touch a restore that is unfinished", async () => {
    wipe("bc");
    host("b").files.set(PLAN, '{"key":"","since":"","plan":{"anyMachine":{}},"units":[]}');
    expect([(await cluster.run("recover a b c")).err, cluster.events]).toEqual([
      expect.stringContaining("a restore has left its plan"),
      [],
    ]);
  });

  it("lets a person recover an intact quorum, after it has printed the restart", async () => {
    cluster.kill("a", "b", "c");
    const { out, err } = await recover("recover a b c");
    expect([commandsIn(out), err]).toEqual([
      ["restart a b c"],
      expect.stringContaining("only if those members cannot start"),
    ]);
    expectRecovered("abc", "revision 100 of a");
  });

  it("does not count a cluster that has never had a key, even with a leader", async () => {
    refound("bc", 1);
    await recover("recover b c a --yes");
    expectRecovered("abc", "revision 100 of a");
  });

  it.each(["damaged", "v2"])(
    "takes no --yes for newest data that is %s, and starts again only what is intact",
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

      expect([(await cluster.run("recover a b c", { answer: "y\nn" })).exit, writes()]).toEqual([1, []]);
      expect((await recover("recover a b c", { answer: "y\ny" })).out).toMatch(/revision 120\..*\n2 keys may be wrong/);
      expectRecovered("abc", `revision 120 of a${defect === "v2" ? "" : ", with the database of b"}`);
    },
  );

  it("offers the data of the other hosts if the newest may lack keys", async () => {
    cluster.kill("a", "b", "c");
    each("abc", (name) => setData(name, { defect: "damaged" }));
    setData("a", { revision: 120 });
    const [line] = commandsIn((await cluster.run("recover a b c --yes")).err);
    await recover(line!, { answer: "y\ny" });
    expectRecovered("bc", "revision 100 of b");
  });

  it("starts again a member that was started between two runs that end after the stop", async () => {
    cluster = new FakeCluster("abcde");
    lose("cde");
    cluster.kill("b");
    setData("a", { revision: 120, defect: "damaged" });
    await cluster.run("recover a b --yes");
    cluster.launch(host("b"));
    expect((await cluster.run("recover a b --yes")).err).toContain("started again on b");
  });

  it("replaces nothing, and starts the survivor again, if a check of the restore fails", async () => {
    wipe("bc");
    host("a").unit("etcd")["RequiredBy"] = "flannel";
    host("a").unit("flannel")["ActiveState"] = "active";
    host("c").freeKb = 1000;
    expect((await cluster.run("recover a b c")).err).toMatch(/Free disk space.*started again on a/s);
    expect([writes(), leftovers(), host("a").isActive("etcd"), host("a").isActive("flannel")]).toEqual([
      [],
      [],
      true,
      true,
    ]);
  });

  it("replaces nothing while a survivor outlives its stop, or if its snapshot does not arrive whole", async () => {
    wipe("bc");
    host("a").stubborn = "etcd";
    expect((await cluster.run("recover a b c")).err).toContain("etcd still runs on a");
    Object.assign(host("a"), { stubborn: undefined, failing: /__sha256/ });
    expect((await cluster.run("recover a b c")).err).toContain("to this machine");
    expect([writes(), fs.readdirSync(".")]).toEqual([[], []]);
  });

  it("asks again if Patroni may run on other hosts", async () => {
    wipe("bc");
    cluster.memberKeys.set("/service/shop/members/db", false);
    expect([(await cluster.run("recover a b c", { answer: "y\nn" })).err, writes()]).toEqual([
      expect.stringContaining("Is Patroni stopped on db?"),
      [],
    ]);
  });

  it("goes on after a lost connection at each step, and starts the units that it has stopped", async () => {
    const stage = () => {
      cluster = new FakeCluster();
      wipe("bc");
      host("a").unit("etcd")["RequiredBy"] = "flannel";
      host("a").unit("flannel")["ActiveState"] = "active";
    };
    stage();
    await recover("recover a b c --yes");
    const { programs } = host("a");
    const first = programs.findIndex((line) => line.includes(".new"));
    const changing = [...programs.keys()].filter(
      (at) => at >= first && !/^systemctl (?:show|list)|__agent|check|^(?:timeout|realpath)/.test(programs[at]!),
    );
    expect(changing.length).toBeGreaterThan(15);

    for (const at of changing) {
      stage();
      const cut = host("a");
      cut.lost = { test: () => cut.programs.length > at } as unknown as RegExp;
      await cluster.run("recover a b c --yes");
      cut.lost = undefined;
      const { exit, err } = await cluster.run("recover a b c --yes");
      expect([exit, leftovers()], `${programs[at]}\n${err}`).toEqual([0, []]);
      const origins = each("abc", (name) => host(name).process && host(name).data?.origin);
      expect([origins, cut.disks.size, cut.isActive("flannel")], `${programs[at]}\n${err}`).toEqual([
        Array(3).fill("revision 100 of a"),
        2,
        true,
      ]);
    }
  });

  it("does not go on with the old snapshot if the restored cluster has served, and has lost its quorum again", async () => {
    await interruptRecovery();
    each("ab", (name) => cluster.launch(host(name)));
    setData("a", { revision: 5000 });
    wipe("b");
    await recover("recover a b c --yes");
    expectRecovered("abc", "revision 5000 of a");
  });

  it("does not go on with the old snapshot if the old cluster has served since", async () => {
    cluster.kill("a", "b", "c");
    each("abc", (name) => (host(name).lost = /--yes/));
    await cluster.run("recover a b c");
    each("abc", (name) => [
      Object.assign(host(name), { lost: undefined }),
      cluster.launch(host(name)),
      setData(name, { revision: 200 }),
    ]);
    expect((await recover("recover a b c --yes")).out).toMatch(/Nothing was changed.\n$/);
    expect([writes(), leftovers()]).toEqual([[], []]);
  });

  it("prints the result of a recovery that was interrupted after the start", async () => {
    lose("bc");
    cluster.after["start etcd on a"] = () => (host("a").lost = /^/);
    await cluster.run("recover a");
    host("a").lost = undefined;
    expect((await recover("recover a --yes")).out).toMatch(/has restored them.*revision 100.*Left out: b, c/s);
    expectRecovered("a", "revision 100 of a");
  });

  it("leaves no plan if one host cannot keep it", async () => {
    wipe("bc");
    host("c").failing = /mv .*plan\.json/;
    expect([(await cluster.run("recover a b c")).exit, leftovers()]).toEqual([1, []]);
  });

  it("goes on from another machine, with a host's copy of the snapshot, and only with the same hosts", async () => {
    await interruptRecovery();
    for (const file of fs.readdirSync(".")) fs.rmSync(file);
    expect((await cluster.run("recover a b")).err).toContain("List the same hosts as before");
    await recover("recover a b c");
    expectRecovered("abc", "revision 100 of a");
    expect(writes()).toEqual(["write a", "write b", "write c"]);
  });
});

// `cluster restart` and `cluster defrag` on hosts in memory.
import fs from "node:fs";
import { beforeEach, describe, expect, it } from "vitest";
import { FakeCluster } from "../../../testing/hosts/cluster.ts";
import { DATA_DIR } from "../../../testing/hosts/host.ts";

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
});
const host = (name: string) => cluster.host(name);
const target = (name: string, ...work: string[]) => [`stop etcd on ${name}`, ...work, `start etcd on ${name}`];
const edit = (name: string, flags: Record<string, string>) => Object.assign(host(name).flags, flags);
const useKubeadm = () => ["a", "b", "c"].map((name) => host(name).useKubeadm());
const FORCE = { "force-new-cluster": "true" };
const MISSING_CERTIFICATE = { "listen-peer-urls": "https://a:2380", "peer-cert-file": "/gone.crt" };

async function expectEnd(line: string | string[], error: string | RegExp, events: string[] = [], exit = 1) {
  const outcome = await cluster.run(line);
  expect(outcome.err).toMatch(error);
  expect([outcome.exit, cluster.events]).toEqual([exit, events]);
  return outcome;
}

async function expectSuccess(line: string | string[], events?: string[]) {
  const outcome = await cluster.run(line);
  expect([outcome.exit, events && cluster.events], outcome.err).toEqual([0, events]);
  return outcome;
}

describe.each(["restart", "defrag"])("cluster %s", (command) => {
  const line = `${command} c a b`;
  const restart = (name: string) => target(name, ...(command === "defrag" ? [`defragment ${name}`] : []));

  it("takes one member at a time, and the leader last, after it has handed over", async () => {
    const { out } = await expectSuccess(line, [...restart("a"), ...restart("b"), "hand over to a", ...restart("c")]);
    expect(out).toMatch(/Waiting \d+ s, so that clients can reconnect.*All 3 members are \w+\.\n$/s);
  });

  it("reads a host's processes and its settings once each before the question", async () => {
    await expectSuccess(`${line} --dry-run`, []);
    const verbs = host("a").programs.flatMap((each) => /__agent (processes|settings)/.exec(each)?.[1] ?? []);
    expect(verbs).toEqual(["processes", "settings"]);
  });

  it("changes nothing in a dry run, or if the operator says no", async () => {
    await expectSuccess(`${line} --dry-run --yes`, []);
    expect([(await cluster.run(line, { answer: "n" })).exit, cluster.events]).toEqual([1, []]);
  });

  const OBSTACLES: [string, (name: string) => unknown, RegExp][] = [
    ["forces a new cluster", (name) => edit(name, FORCE), /force-new-cluster is set in the unit etcd/],
    ["names another data directory", (name) => edit(name, { "data-dir": "/new" }), /\/new/],
    ["names a missing certificate", (name) => edit(name, MISSING_CERTIFICATE), /cannot load its TLS files/],
    [
      "has a release that is two steps ahead",
      (name) => Object.assign(host(name), { version: "3.7.0" }),
      /one minor version/,
    ],
    [
      "has a setting as a flag and as a variable",
      (name) => Object.assign(host(name).moreSettings, { shadowed: ["ETCD_NAME in /e"] }),
      /variable ETCD_NAME in \/e and its flag/,
    ],
    [
      "has settings that cannot be read",
      (name) => Object.assign(host(name).moreSettings, { doubt: "cannot read /e", isUnreadable: true }),
      /cannot read \/e/,
    ],
    [
      "has a unit that systemd rejects",
      (name) => Object.assign(host(name).unit("etcd"), { LoadState: "bad-setting" }),
      /its state is bad-setting.*systemctl status etcd/s,
    ],
    ["has a masked unit", (name) => Object.assign(host(name).unit("etcd"), { LoadState: "masked" }), /or it is masked/],
  ];

  it.each(OBSTACLES)("stops nothing if a later host %s", async (_, change, error) => {
    change("b");
    await expectEnd(`${command} ${DATA_DIR} a b`, error);
  });

  it.each(OBSTACLES)("stops nothing if, during the question, the first host %s", async (_, change, error) => {
    cluster.after["question"] = () => change("a");
    await expectEnd(line, error);
  });

  it.each(OBSTACLES)("goes no further if, during the first turn, the next host %s", async (_, change, error) => {
    cluster.after["start etcd on a"] = () => change("b");
    await expectEnd(line, error, restart("a"));
  });

  it("reloads an edited unit, and does not stop its member if systemd rejects it", async () => {
    host("a").unitEdit = () => Object.assign(host("a").unit("etcd"), { LoadState: "bad-setting" });
    await expectEnd(line, /systemd on a has rejected the unit etcd/);
  });

  it("reloads a unit that has been corrected since systemd has loaded it, except in a dry run", async () => {
    host("a").moreSettings = { shadowed: ["ETCD_NAME in /e"] };
    host("a").unitEdit = () => Object.assign(host("a"), { moreSettings: {} });
    await expectEnd(`${line} --dry-run`, /and its flag.*on a needs a reload.*\n {2}systemctl daemon-reload\n/s);
    expect((await expectSuccess(line)).out).toContain("Reloading systemd on a");
  });

  it("stops nothing if the reload leaves an obstacle, and reloads nothing unasked without one", async () => {
    host("b").unitEdit = () => edit("b", FORCE);
    await cluster.run(line, { answer: "n" });
    expect(host("b").unitEdit).toBeDefined();
    host("a").moreSettings = { shadowed: ["ETCD_NAME in /e"] };
    host("a").unitEdit = () => edit("a", FORCE);
    await expectEnd(line, /and its flag.*force-new-cluster/s);
    expect(host("b").unitEdit).toBeDefined();
  });

  it("names the reload for a unit that systemd has rejected", async () => {
    host("a").unit("etcd")["LoadState"] = "bad-setting";
    await expectEnd(line, /has rejected the unit.*systemctl daemon-reload/s);
  });

  it("says so if a job of an earlier run holds up the start", async () => {
    host("a").failing = /^flock -n /;
    expect((await expectSuccess(line)).out).toMatch(/Waiting for a job that still uses \S+ on a\n/);
  });

  it("lets etcd 3.3 have a setting twice, because it only warns", async () => {
    for (const each of cluster.hosts.values()) {
      Object.assign(each, { version: "3.3.27", moreSettings: { shadowed: ["ETCD_NAME in /e"] } });
      cluster.launch(each);
    }
    await expectSuccess(line);
  });

  const TROUBLES: [string, () => unknown, RegExp][] = [
    ["another voter is down", () => cluster.kill("b"), /voter b does not answer/],
    ["another voter lags", () => Object.assign(host("b"), { isLagging: true }), /voter b has not caught up/],
    ["two other voters have no link", () => host("b").cutFrom.add("c"), /has no leader|are not connected/],
    [
      "a voter has never started",
      () => cluster.history.members.push({ id: "d", name: "", isLearner: false, peerUrls: [], clientUrls: [] }),
      /d has never started/,
    ],
    [
      "another member is corrupt",
      () => cluster.history.alarms.push({ memberId: "b", alarm: "CORRUPT" }),
      /alarm CORRUPT/,
    ],
  ];

  it.each(TROUBLES)("does not stop a member while %s", async (_, change, error) => {
    change();
    await expectEnd(`${command} a`, error);
  });

  it.each(TROUBLES)("does not stop a member if, after the question, %s", async (_, change, error) => {
    cluster.after["question"] = change;
    await expectEnd(`${command} a`, new RegExp(`${error.source}|members have changed`));
  });

  it("begins nothing if a later member could not be spared", async () => {
    host("a").isLagging = true;
    await expectEnd(line, /Stopping c could cost the quorum:\n- voter a has not caught up/);
  });

  it("does not stop a member that reaches only some of its peers", async () => {
    host("a").cutFrom.add("b");
    await expectEnd(`${command} a`, /a cannot connect to b/);
  });

  it.each<[string, string, () => unknown, RegExp]>([
    [
      "its member does not catch up",
      "stop etcd on a",
      () => Object.assign(host("a"), { isLagging: true }),
      /has not caught up after 5 minutes/,
    ],
    [
      "its member answers, but finds no leader",
      "stop etcd on a",
      () => host("a").cutFrom.add("b").add("c"),
      /on a has no leader after 5 minutes/,
    ],
    [
      "its member exits",
      "stop etcd on a",
      () => Object.assign(host("a"), { exitsWith: "bad quota" }),
      /has exited\n.*\n {2}bad quota/,
    ],
    [
      "its start removes a member",
      "start etcd on a",
      () => cluster.history.members.splice(1, 1),
      /members have changed/,
    ],
    ["a voter dies", "start etcd on a", () => cluster.kill("c"), /voter c does not answer/],
    ["the lock of a host is lost", "start etcd on a", () => host("b").lock?.lose(), /with it this run's lock/],
  ])("goes no further after the first turn if %s", async (_, moment, change, error) => {
    cluster.after[moment] = change;
    const { err } = await expectEnd(`${command} a b`, error, restart("a"));
    expect(err).toMatch(
      /Not restarted yet: b.\nWhen the cause is fixed, resume with:\n {2}etcdctl cluster \w+ (a )?b\n$/,
    );
  });

  it("does not restart several members together if the quorum is lost after the question", async () => {
    cluster.after["question"] = () => cluster.kill("a", "b");
    await expectEnd(line, /lost its leader/);
  });

  it("does no work on a member that outlives its unit", async () => {
    host("a").stubborn = "etcd";
    await expectEnd(line, /etcd still runs on a/, ["stop etcd on a"]);
  });

  it("starts the member after Ctrl-C, and goes no further", async () => {
    cluster.after["stop etcd on a"] = cluster.interrupt;
    await expectEnd(line, /interrupted/, target("a"), 130);
  });

  it("keeps trying to start a member after a lost connection", async () => {
    cluster.after["stop etcd on a"] = () => Object.assign(host("a"), { lost: /systemctl start/ });
    const { out } = await expectEnd(
      line,
      /a may be stopped.*\n {2}on a: systemctl start etcd/,
      restart("a").slice(0, -1),
    );
    expect(out).toContain("Waiting up to 60 s for a start on a to succeed\n");
  });

  it("starts the units again that systemd has stopped with etcd", async () => {
    host("a").unit("etcd")["RequiredBy"] = "flannel";
    host("a").unit("flannel")["ActiveState"] = "active";
    await expectSuccess(`${command} a`, ["stop flannel on a", ...restart("a"), "start flannel on a"]);
  });

  it("refuses if systemd would stop Patroni", async () => {
    host("b").runPatroni();
    host("b").unit("etcd")["RequiredBy"] = "between";
    host("b").unit("between")["RequiredBy"] = "patroni";
    await expectEnd(line, /would stop patroni together with etcd on b/);
  });

  it("refuses a host without a member, one of another cluster, and one that is listed twice", async () => {
    await expectEnd(`${command} a a`, /another cluster command|listed twice/);
    host("d");
    await expectEnd(`${command} d`, /there is no member/);
    cluster.launch(host("d"));
    await expectEnd(`${command} d`, /member d on d is not a member of the cluster/);
  });

  it("refuses a copy of a member's disk on a second host", async () => {
    host("d").disks.set(DATA_DIR, { ...host("a").data! });
    await expectEnd(`${command} a d`, /listed twice/);
  });

  it("refuses an etcd that runs outside its unit, and a host that another run has locked", async () => {
    host("a").processFacts = { cgroup: "/system.slice/cron.service" };
    await expectEnd(line, /runs in the unit cron, and not in etcd/);
    host("b").lock = { lose() {} };
    await expectEnd(line, /another cluster command is running on b/);
  });

  it("under kubeadm, stops no node while another's API server is not ready", async () => {
    useKubeadm();
    host("b").isApiServerReady = false;
    await expectEnd(line, /API server on b is not ready/);
  });

  it("under kubeadm, takes the next node only when the last API server is ready", async () => {
    useKubeadm();
    cluster.after["stop kubelet on a"] = () => Object.assign(host("a"), { isApiServerReady: false });
    const events = restart("a").map((event) => event.replace("etcd", "kubelet"));
    const { out } = await expectEnd(line, /API server on a is not ready/, events);
    expect(out).toContain("Waiting up to 300 s for the API server on a\n");
  });

  it("under kubeadm, refuses without kubectl", async () => {
    useKubeadm();
    for (const each of cluster.hosts.values()) each.failing = /^kubectl/;
    await expectEnd(line, /cannot run kubectl/);
  });

  it("asks from a host if this machine cannot reach the cluster", async () => {
    cluster.isOutOfReach = true;
    await expectSuccess(`${command} a`, restart("a"));
  });
});

describe("cluster defrag", () => {
  it("refuses a cluster of two, one that is out of space, and a member that is down", async () => {
    cluster.kill("a");
    await expectEnd("defrag a b", /no member runs on \/var\/lib\/etcd of a/);
    cluster.history.alarms.push({ memberId: "a", alarm: "NOSPACE" });
    await expectEnd("defrag b", /out of space.* space recover\n/s);
    cluster = new FakeCluster("ab");
    await expectEnd("defrag a b", /fewer than 3 voters.* defrag --cluster\n/s);
  });

  it("does not count a learner as the third voter", async () => {
    Object.assign(cluster.history.members[0]!, { isLearner: true });
    await expectEnd("defrag a b c", /fewer than 3 voters/);
  });

  it("starts the member after a failure, and goes no further", async () => {
    host("a").failing = / defrag /;
    await expectEnd("defrag a b", /the defragmentation has failed on a/, target("a"));
  });
});

describe("cluster restart", () => {
  const WITH_RUN = ["restart", "--run=fix", "a", "b"];
  const LEFT_STOPPED = ["stop etcd on a", "fix on a"];

  it("takes a member that is down first, and starts all together if there is no quorum", async () => {
    cluster.kill("b");
    await expectSuccess("restart a b", ["start etcd on b", ...target("a")]);
    cluster = new FakeCluster();
    cluster.kill("a", "b", "c");
    await expectSuccess("restart a b c", ["start etcd on a", "start etcd on b", "start etcd on c"]);
  });

  it("spares silent members, which may be a quorum that is out of reach", async () => {
    for (const each of cluster.hosts.values()) Object.assign(each.process!.flags, { "advertise-client-urls": "" });
    await expectEnd("restart a b c", /may be serving.*\n {2}on a: systemctl stop etcd\n.*cluster doctor/s);
  });

  it("starts a member that is down despite a doubt, but not with force-new-cluster", async () => {
    cluster.kill("a");
    edit("a", FORCE);
    await expectEnd("restart a", /force-new-cluster/);
    delete host("a").flags["force-new-cluster"];
    host("a").cutFrom.add("b");
    expect((await expectSuccess("restart a", ["start etcd on a"])).out).toContain("Warning: a cannot connect to b");
  });

  it("names the outage of a small cluster in its question", async () => {
    cluster = new FakeCluster("a");
    expect((await expectSuccess("restart a", target("a"))).err).toContain(
      "With one voter, the cluster serves no request",
    );
  });

  it("leaves a member stopped after a failed command", async () => {
    await expectEnd("restart --run=false a b", /exit code 1\na is stopped, because it may be partly changed/, [
      "stop etcd on a",
      "false on a",
    ]);
  });

  it("prints a command of several lines as it was typed", async () => {
    host("a").exitsWith = "panic";
    const { err } = await cluster.run(["restart", "--run=one \\\n\ttwo", "a"]);
    expect(err).toContain("etcdctl cluster restart --run='one \\\n\ttwo' a\n");
  });

  it("lets the command be the fix for the next start", async () => {
    edit("a", MISSING_CERTIFICATE);
    cluster.after["fix on a"] = () => delete host("a").flags["peer-cert-file"];
    await expectSuccess("restart --run=fix a", target("a", "fix on a"));
  });

  it.each<[string, () => unknown, RegExp]>([
    ["sets force-new-cluster", () => edit("a", FORCE), /force-new-cluster is set/],
    ["takes its data away", () => host("a").disks.clear(), /the member a is not there/],
    [
      "puts another member's data there",
      () => host("a").disks.set(DATA_DIR, { ...host("b").data! }),
      /the member a is not there/,
    ],
    [
      "names an empty directory",
      () => edit("a", { "data-dir": "/new" }),
      /start on \/new, and the member a is not there/,
    ],
    [
      "names an older copy",
      () => host("a").disks.set("/old", { ...host("a").data!, revision: 99 }) && edit("a", { "data-dir": "/old" }),
      /an older copy/,
    ],
    [
      "breaks its unit",
      () =>
        Object.assign(host("a"), {
          unitEdit: () => Object.assign(host("a").unit("etcd"), { LoadState: "bad-setting" }),
        }),
      /has rejected the unit/,
    ],
    [
      "puts a stock etcd over the database of etcd-ts",
      () => host("a").files.set(`${DATA_DIR}/member/snap/db.lmdb`, ""),
      /--to=bbolt/,
    ],
  ])("does not start a member whose command %s", async (_, change, error) => {
    cluster.after["fix on a"] = change;
    await expectEnd(WITH_RUN, error, LEFT_STOPPED);
  });

  it("names `downgrade enable` if the command rolls back a member that is not prepared", async () => {
    cluster.launch(Object.assign(host("a"), { version: "3.6.8" }));
    cluster.after["fix on a"] = () => Object.assign(host("a"), { version: "3.5.30" });
    await expectEnd(WITH_RUN, /that release again, and run `etcdctl downgrade enable 3.5` first/, LEFT_STOPPED);
  });

  it("keeps the command from starting a member that has force-new-cluster", async () => {
    edit("a", FORCE);
    await cluster.run(WITH_RUN);
    expect(host("a").programs.find((each) => each.includes("exit-code"))).toMatch(/ fix \/run\/systemd\/\S+\.conf$/);
  });

  it("follows data that the command has moved together with its setting", async () => {
    cluster.after["fix on a"] = () =>
      host("a").disks.set("/new", { ...host("a").data! }) && edit("a", { "data-dir": "/new" });
    const { out } = await expectSuccess("restart --run=fix a");
    expect(out).toMatch(/data-dir: \/var\/lib\/etcd -> \/new\nThe member is restarted.\n$/);
  });

  it("restarts a member again that the command has started before its last edit", async () => {
    cluster.after["fix on a"] = () => [cluster.launch(host("a")), edit("a", { "snapshot-count": "7" })];
    await expectSuccess("restart --run=fix a", target("a", "fix on a", "stop etcd on a"));
  });

  it("still takes the leader last if that has changed at the question", async () => {
    cluster.after["question"] = () => Object.assign(cluster.history, { leader: "a" });
    await expectSuccess("restart --pause=0s a b c");
    expect(cluster.events.filter((event) => event.startsWith("stop")).at(-1)).toBe("stop etcd on a");
  });

  it("checks from the host if the command has put the members out of this machine's reach", async () => {
    cluster.after["enable-tls on a"] = () => Object.assign(cluster, { isOutOfReach: true });
    const { exit, err } = await cluster.run("restart --pause=0s --run enable-tls a b c");
    expect([exit, cluster.nowMs < 10_000], err).toEqual([0, true]);
  });

  it("finds the members at the client URLs that the command has given them", async () => {
    for (const name of "abc")
      cluster.after[`fix on ${name}`] = () => edit(name, { "advertise-client-urls": `http://${name}:2479` });
    await expectSuccess("restart --run=fix --pause=0s a b c");
    expect(cluster.nowMs).toBe(0);
  });

  it("says in its last line if the command has changed nothing of etcd", async () => {
    expect((await expectSuccess(WITH_RUN)).out).toMatch(
      /restarted. The command has changed neither a release nor a setting of etcd.\n$/,
    );
    cluster.after["fix on a"] = () => Object.assign(host("a"), { version: "3.5.31" });
    expect((await expectSuccess(WITH_RUN)).out).toMatch(/etcd 3.5.30 -> etcd 3.5.31.*are restarted.\n$/s);
  });

  it("does not call a release unchanged that a script hides, as the unit of etcd-ts does", async () => {
    host("a").moreSettings = { doubt: "the unit etcd starts /bin/sh", isEtcd: false };
    const { out } = await expectSuccess("restart --run=fix a");
    expect(out).toContain("a is healthy again. Its version of etcd and its settings are as before.");
    expect(out).not.toContain("neither a release");
  });

  it("shows the last state of a progress line, and no escape code", async () => {
    const { out } = await expectSuccess(["restart", "--run=echo 5%\r50%\r100%\r\nname\tsize\x1b[2J", "a"]);
    expect(out).toContain("\n  100%\n  name\tsize\\x1b[2J\n");
  });

  it("says what it is waiting for", async () => {
    cluster.after["stop etcd on a"] = () => Object.assign(host("a"), { isLagging: true });
    const { out } = await cluster.run("restart a");
    expect(out.match(/Waiting.*/g)).toEqual(["Waiting up to 300 s for etcd on a, which has not caught up"]);
  });

  it("names a reboot in its question, and under kubeadm that the node is not drained", async () => {
    const { err } = await expectSuccess("restart --reboot a b", [
      ...target("a", "reboot a"),
      ...target("b", "reboot b"),
    ]);
    expect(err).toContain("Each host reboots, which stops all its programs, and not only etcd. Continue?");
    useKubeadm();
    expect((await expectSuccess("restart --reboot a")).err).toContain("The node is not drained. Continue?");
    expect((await expectSuccess("restart --reboot --yes a")).out).toContain("The node is not drained.\n");
  });

  it("does not start a member, or go on, before its host has a new boot ID", async () => {
    cluster.after["reboot a"] = () => Object.assign(host("a"), { bootId: "first" });
    await expectEnd("restart --reboot a b", /has not come back from its reboot/, target("a", "reboot a"));
  });

  it("reboots only one host at a time if Patroni runs on one, and begins with a replica's", async () => {
    host("a").runPatroni();
    host("b").runPatroni({ isReplica: true });
    const { err } = await expectEnd("restart --reboot a b", /Patroni runs on a, b.*patronictl list/s);
    await expectSuccess(/etcdctl cluster (.*)/.exec(err)![1]!, target("b", "reboot b"));
    for (const name of "ab") host(name).unit("patroni")["ActiveState"] = "inactive";
    await expectSuccess("restart --reboot a b");
  });

  it.runIf(process.platform === "linux")("refuses to reboot its own machine", async () => {
    host("b").bootId = fs.readFileSync("/proc/sys/kernel/random/boot_id", "utf8");
    await expectEnd("restart --reboot a b", /runs on b.*--reboot a\n.*another machine:\n.*--reboot b\n/s);
  });

  it("never runs a start script, to ask for its version or its help", async () => {
    host("a").moreSettings = { program: "/usr/bin/etcd", isEtcd: false };
    cluster.after["fix on a"] = () => edit("a", { "snapshot-count": "7" });
    await expectSuccess("restart --run=fix a");
    expect(host("a").programs.filter((each) => each.startsWith("timeout"))).toEqual([]);
  });
});

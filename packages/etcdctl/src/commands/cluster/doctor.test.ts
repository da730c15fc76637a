// `cluster doctor` on hosts in memory: the causes and the facts that test/e2e/outage-simulation does not model.
import { beforeEach, expect, it, vi } from "vitest";
import { type Handlers, VERBS } from "../../testing/hosts/agent.ts";
import { FakeCluster } from "../../testing/hosts/cluster.ts";
import { DATA_DIR } from "../../testing/hosts/host.ts";
import { WORK } from "./job/snapshot-copy.ts";

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
});

const host = (name: string) => cluster.host(name);
const each = (names: string, change: (name: string) => unknown) => [...names].map(change);
const set = (names: string, change: object) => each(names, (name) => Object.assign(host(name), change));
const setData = (name: string, change: object) => Object.assign(host(name).data!, change);
const setUnit = (name: string, change: object) => Object.assign(host(name).unit("etcd"), change);
const lose = (names: string) => [cluster.kill(...names), set(names, { login: "unreachable" })];
const wipe = (names: string) => each(names, (name) => [cluster.kill(name), host(name).disks.clear()]);
const exit = (name: string, exitsWith: string) => [cluster.kill(name), set(name, { exitsWith })];
const raise = (alarm: string) => cluster.history.alarms.push({ memberId: "a", alarm });
const unmount = (name: string, writtenDir?: string) =>
  set(name, { missingMounts: [{ mountPoint: DATA_DIR, declaredIn: "/etc/fstab", writtenDir }] });
/** The member list keeps the old address. */
const move = (name: string) =>
  Object.assign(cluster.history.members.find(({ id }) => id === name)!, { peerUrls: [`http://old-${name}:2380`] });

async function doctor(hosts = "a b c", options = {}) {
  const { exit, out, err } = await cluster.run(`doctor -w=json ${hosts}`.trim(), options);
  expect(cluster.events, err).toEqual([]);
  const { next, causes, ...rest } = JSON.parse(out);
  expect(exit).toBe(next.kind === "none" ? 0 : 1);
  const step = next.commands.map((line: string) => line.replace(/^.*?etcdctl (?:--endpoints=\S+ )?(?:cluster )?/, ""));
  return { ...rest, next, causes: causes.join("\n"), step: `${next.kind}: ${step.join("; ")}` };
}

it("cluster doctor prints a line for each host, and says what it has checked, also beside another cluster command", async () => {
  host("b").lock = { lose() {} };
  const { exit, out } = await cluster.run("doctor a b c");
  expect(out).toMatch(/^HOST .*\na +a +serves +3.5.30 +100 +in use +10 GB\n.*\nc +c +leads .*\n\nAll members serve/);
  expect([exit, out]).toEqual([0, expect.stringMatching(/settings and certificates.*database .* is not checked/s)]);
});

it.each<[string, () => unknown, string, RegExp?]>([
  [
    "one has exited",
    () => exit("b", '{"level":"fatal","msg":"no","error":"why"}'),
    "restart: restart b",
    /b last exited with: no: why/,
  ],
  ["one has a wrong setting", () => exit("b", 'invalid value "5s" for ETCD_ELECTION_TIMEOUT'), "fix: restart b", /5s/],
  [
    "one has run out of memory",
    () => [cluster.kill("b"), setUnit("b", { Result: "oom-kill", MemoryMax: "2000000", NRestarts: "3" })],
    "restart: restart b",
    /out of memory.*MemoryMax is 2.0 MB.*database has 1.0 kB.*3 times/,
  ],
  [
    "one was killed until systemd gave up",
    () => [cluster.kill("b"), setUnit("b", { Result: "start-limit-hit", ExecMainCode: "2", ExecMainStatus: "9" })],
    "restart: restart b",
    /killed by signal 9/,
  ],
  [
    "one was stopped",
    () => [cluster.kill("b"), setUnit("b", { Result: "success", ExecMainCode: "2" })],
    "restart: restart b",
    /^$/,
  ],
  [
    "one keeps restarting",
    () =>
      Object.defineProperty(host("b").unit("etcd"), "NRestarts", {
        enumerable: true,
        get: () => String(host("b").programs.length),
      }),
    "fix: doctor a b c",
    /b keeps restarting/,
  ],
  [
    "root owns the database",
    () => [
      exit("b", "panic: open db: permission denied"),
      setUnit("b", { User: "etcd" }),
      host("b").files.set("owned by root", "/db"),
    ],
    "fix: restart b",
    /Root owns b:\/db.*chown -RH etcd: \/var\/lib\/etcd/s,
  ],
  ["one is set aside", () => [wipe("b"), set("b", { failing: /__trace/ })], "join: join b", /cannot read b/],
  [
    "systemd has not loaded an edit",
    () => set("abc", { unitEdit() {} }),
    "fix: doctor a b c",
    /^systemd on a needs a reload[^-]*-reload\s+The same applies to b, c.$/,
  ],
  ["two are empty, and need a reload", () => [wipe("bc"), set("b", { unitEdit() {} })], "recover: recover a b c"],
  [
    "one cannot be read, and another is empty",
    () => [cluster.kill("b"), wipe("c"), set("b", { failing: /__trace/ })],
    "fix: doctor a b c",
    /cannot read b:/,
  ],
  [
    "one is lost, and another has an older copy",
    () => [lose("c"), exit("b", "panic: tocommit(9) is out of range")],
    "recover: recover a b",
  ],
  ["two are stopped, and the third waits for them", () => cluster.kill("a", "b"), "restart: restart a b"],
  ["all are unreachable", () => lose("abc"), "reach: doctor a b c"],
  ["two refuse the SSH key", () => [cluster.kill("b", "c"), set("bc", { login: "denied" })], "reach: doctor a b c"],
  [
    "a majority serves behind a firewall",
    () => each("bc", (name) => [set(name, { login: "denied" }), host(name).cutFrom.add("a")]),
    "fix: restart a",
    /a cannot connect to b.*Member b .* serves/s,
  ],
  ["a link is cut", () => host("a").cutFrom.add("b"), "fix: doctor a b c", /a cannot connect to b/],
  ["a disk is full", () => [cluster.kill("b"), set("b", { freeKb: 0 })], "make room: restart b", /b:\S+ has 0 B free/],
  [
    "a member would remove the others",
    () => (host("b").flags["force-new-cluster"] = "true"),
    "fix: doctor a b c",
    /force-new-cluster/,
  ],
  ["systemd has rejected a unit", () => setUnit("b", { LoadState: "bad-setting" }), "fix: doctor a b c", /bad-setting/],
  ["the database is full", () => raise("NOSPACE"), "alarm: space recover"],
  [
    "a majority has another hash than one",
    () => [raise("CORRUPT"), setData("b", { hash: 1 })],
    "join: join --replace b",
  ],
  ["all have the same hash", () => raise("CORRUPT"), "alarm: alarm disarm"],
  [
    "each has another hash",
    () => [raise("CORRUPT"), setData("a", { hash: 1 }), setData("b", { hash: 2 })],
    "alarm: doctor --hashes",
  ],
  ["the login is missing", () => (cluster.needsLogin = true), "fix: --user=root cluster doctor a b c"],
  [
    "all addresses have changed",
    () => [cluster.kill(..."abc"), each("abc", move)],
    "recover: recover a b c",
    /has http:\/\/old-a:2380 for a/,
  ],
  ["one address has changed", () => move("a"), "fix: member update a --peer-urls=http://a:2380"],
  [
    "the settings have an outdated address",
    () => (host("a").flags["initial-advertise-peer-urls"] = "http://x:2380"),
    "none: ",
  ],
  [
    "two disks are not mounted",
    () => [wipe("bc"), unmount("b"), unmount("c")],
    "fix: doctor a b c",
    /on b mounts at .*\n {2}mount \/var\/lib\/etcd\n/s,
  ],
  [
    "etcd has written below a mount point",
    () => [wipe("b"), cluster.launch(host("b")), unmount("b", DATA_DIR)],
    "fix: doctor a b c",
    /systemctl stop etcd && mount \S+ && umount \S+ && mkdir .* && mv \/var\/lib\/etcd\/\* \/var\/lib\/etcd.before-mount && mount /,
  ],
  [
    "a member serves the cluster's data below a mount point",
    () => unmount("b", DATA_DIR),
    "fix: doctor a b c",
    /^(?!.*stop).*entry is stale/s,
  ],
  [
    "nothing links a stopped member to the others",
    () => [cluster.kill("b"), setData("b", { isUnproven: true })],
    "restart: restart --keep-copy b",
  ],
  [
    "nothing links a serving member to a stopped one",
    () => [cluster.kill("b"), setData("a", { isUnproven: true })],
    "restart: restart --keep-copy b",
  ],
  [
    "the kubelet would start an empty member again",
    () => [each("abc", (name) => host(name).useKubeadm()), cluster.kill("a", "c"), wipe("b")],
    "restart: restart a b c",
  ],
  [
    "one runs on an empty disk, and the quorum needs another that does not answer",
    () => [wipe("b"), cluster.launch(host("b")), set("c", { isSilent: true })],
    "recover: recover a b c",
  ],
  [
    "there is no room for the copy of that member",
    () => [cluster.kill("b"), setData("b", { isUnproven: true }), set("b", { freeKb: 100_000 })],
    "make room: restart --keep-copy b",
    /a copy of its member needs \d+ MB more\.$/,
  ],
  [
    "there is no room for that copy, and all members are down",
    () => [cluster.kill(..."abc"), setData("b", { isUnproven: true, revision: 90 }), set("b", { freeKb: 100_000 })],
    "make room: restart a b c",
    /needs \d+ MB more\. If the other members are a quorum/,
  ],
])("cluster doctor names the cause and the step if %s", async (_, change, expected, cause = /^/) => {
  change();
  const { step, causes } = await doctor();
  expect([step, causes]).toEqual([expected, expect.stringMatching(cause)]);
});

it.each<[string, () => unknown, RegExp]>([
  [
    "another unit needs a reload",
    () => each("abc", (name) => setUnit(name, { NeedDaemonReload: "yes" })),
    /^on a, b, c, systemd needs a reload/,
  ],
  [
    "a member was restarted earlier",
    () => setUnit("b", { NRestarts: "4" }),
    /on b, systemd has restarted etcd 4 times/,
  ],
  ["a unit is not enabled", () => setUnit("b", { UnitFileState: "disabled" }), /on b, etcd is not enabled/],
  ["a clock is ahead", () => set("b", { clockAheadMs: 1e10 }), /on b, the clock says/],
])("cluster doctor only warns if %s", async (_, change, warning) => {
  change();
  const { step, warnings } = await doctor();
  expect([step, warnings]).toEqual(["none: ", [expect.stringMatching(warning)]]);
});

it("cluster doctor advises a recovery without hosts only on the condition that they are gone", async () => {
  lose("bc");
  const { step, next, hosts } = await doctor();
  expect(next.text).toMatch(/Bring those hosts back.*Only if they are gone for good, and etcd cannot start there/);
  expect([step, hosts[1]]).toEqual(["recover: recover a", { host: "b", state: "unreachable" }]);
});

it("cluster doctor passes no member that it has not examined, and advises no recovery beside one that runs", async () => {
  expect((await doctor("a")).step).toBe("reach: doctor a b c");
  cluster = new FakeCluster("abcde");
  lose("cde");
  expect((await doctor("a")).step).toBe("reach: doctor a b c d e");
});

it("cluster doctor starts no member beside hosts that it has not examined, and that serve less than it has", async () => {
  cluster.kill("a");
  each("bc", (name) => setData(name, { revision: 1 }));
  set("bc", { login: "denied" });
  expect((await doctor("a")).step).toBe("reach: doctor a b c");
});

it("cluster doctor compares a stopped member with the hosts that its data names, and takes no lock there", async () => {
  cluster.kill("a");
  setData("a", { history: { ...cluster.history } });
  const { step, hosts } = await doctor("a");
  expect(step).toMatch(/^choose: join --replace a; recover --from=a a b c$/);
  expect(hosts).toMatchObject([{ host: "a" }, { host: "b" }, { host: "c" }]);
});

it.each(["asks", "denied"])(
  "cluster doctor advises no start without a leader beside a member whose login %s",
  async (login) => {
    cluster.kill("a", "c");
    set("b", { login });
    const { step, next } = await doctor("a");
    expect([step, next.text]).toEqual(["reach: doctor a b c", expect.stringContaining("could overwrite its writes")]);
  },
);

it.each(["b", "abc"])("cluster doctor sends the operator to the disks of %s, which answer no read", async (names) => {
  set(names, { failingReads: Number.POSITIVE_INFINITY });
  const { step, next, hosts } = await doctor();
  expect([step, next.text]).toEqual(["fix: doctor a b c", expect.stringMatching(/disk may be stalled.*no recovery/)]);
  expect(hosts).toMatchObject(
    each("abc", (name) => ({ state: names.includes(name) ? "stalled" : expect.not.stringMatching("stalled") })),
  );
});

it.each([
  ["busy", { failingReads: 3 }],
  ["being defragmented", { defragmentingLooks: 200 }],
])("cluster doctor takes no member that is %s for a stalled one", async (_, change) => {
  set("b", change);
  expect((await doctor()).step).toBe("none: ");
});

it("cluster doctor starts a stopped member first, because a stalled disk may never come back", async () => {
  cluster.kill("a");
  set("b", { failingReads: Number.POSITIVE_INFINITY });
  expect((await doctor()).step).toBe("restart: restart a");
});

it("cluster doctor takes no status from a member of another cluster that has the same member IDs", async () => {
  cluster.kill("a");
  const history = { ...cluster.history, id: "2" };
  each("bc", (name) => setData(name, { history }));
  set("bc", { login: "denied" });
  const { causes } = await doctor("a");
  expect(causes).toMatch(/Member b /);
  expect(causes).not.toMatch(/serves/);
});

it("cluster doctor compares the data of serving members only if their raft indexes differ", async () => {
  const isRead = () => host("a").programs.some((line) => line.includes("__trace"));
  await doctor();
  expect(isRead()).toBe(false);

  const view: Handlers["view"] = (place, request) => {
    const answer = VERBS.view(place, request);
    Object.assign(answer.members.find(({ id }) => id === "b")?.status ?? {}, { raftIndex: 2 });
    return answer;
  };
  Object.assign(cluster, { verbs: { ...VERBS, view } });
  await doctor();
  expect(isRead()).toBe(true);
});

it("cluster restart starts the log with the later term first, although the others are longer", async () => {
  cluster.kill("a", "b", "c");
  each("ab", (name) => setData(name, { revision: 120, hasServed: false }));
  const { out } = await cluster.run("restart --dry-run a b c");
  expect(out).toContain("etcd on b starts when the others have elected a leader");
});

it("cluster doctor prints the stops for members that run without answering", async () => {
  set("abc", { isSilent: true });
  const { step, next } = await doctor();
  expect([step, next.text]).toEqual(["fix: restart a b c", expect.stringContaining("on c: systemctl stop etcd")]);
});

it("cluster doctor advises no start beside an unfinished restore, also if a disk is full", async () => {
  host("c").lost = /"name":"exchange"/;
  await cluster.run(["restore", import.meta.filename, "a", "b", "c"]);
  set("c", { lost: undefined, freeKb: 0 });
  cluster.events.length = 0;
  expect((await doctor()).step).toBe("make room: doctor a b c");
  set("c", { freeKb: 1e7 });
  expect((await doctor()).step).toBe(`restore: restore ${import.meta.filename} a b c`);
});

it("cluster doctor reports the unit, the log and the disk of a host on which the tools cannot run", async () => {
  cluster.kill("b");
  set("b", { system: "Linux s390x", exitsWith: "panic: no space left on device", freeKb: 0 });
  const { hosts, causes, next } = await doctor();
  expect([hosts[1], next.kind]).toEqual([{ host: "b", state: "stopped", freeBytes: 0 }, "make room"]);
  expect(causes).toMatch(/s390x.*0 B free.*no space left/s);
});

it("cluster doctor without hosts takes those of the peer URLs, and logs in nowhere if no member answers", async () => {
  const options = { env: { ETCDCTL_ENDPOINTS: "http://b:2379" } };
  expect((await doctor("", options)).hosts.map(({ host }: { host: string }) => host)).toEqual(["a", "b", "c"]);

  cluster = new FakeCluster();
  cluster.kill("a", "b", "c");
  const { exit, err } = await cluster.run("doctor");
  expect([exit, err, host("a").programs]).toEqual([1, expect.stringContaining("  etcdctl cluster doctor a b c\n"), []]);
});

it("cluster doctor does not take a record that it cannot read for none", async () => {
  host("b").files.set(`${WORK}/recovery-var-lib-etcd.json`, '{"isBl');
  const err = expect.stringMatching(/b:\S+ is not the record of a restore or a recovery/);
  expect(await cluster.run("doctor a b c")).toMatchObject({ exit: 1, err });
});

it.each(["restart a b c", "recover a b c", "join b", `restore ${import.meta.filename} a b c`])(
  "cluster %s refuses beside a disk that is not mounted",
  async (line) => {
    wipe("b");
    unmount("b");
    const { exit, err } = await cluster.run(line);
    expect([exit, err, cluster.events]).toEqual([1, expect.stringContaining("is not mounted on b"), []]);
  },
);

it("cluster defrag goes on beside a stale mount entry, because it changes only the files in use", async () => {
  unmount("b", DATA_DIR);
  expect((await cluster.run("defrag a b c --pause=0s")).exit).toBe(0);
});

it("cluster doctor examines the hosts again if a member starts while its data is read", async () => {
  cluster.kill("b");
  const startsAtTrace = (line: string) => {
    if (line.includes("__trace") && !host("b").process) cluster.launch(host("b"));
    return false;
  };
  set("b", { failing: { test: startsAtTrace } });
  const { exit, out } = await cluster.run("doctor a b c");
  expect([exit, out]).toEqual([0, expect.stringContaining("All members serve")]);
});

it("cluster doctor gives the comparison the commit index of each member that has a leader", async () => {
  const compare = vi.spyOn(cluster, "compare");
  cluster.kill("b");
  await doctor();
  expect(compare).toHaveBeenLastCalledWith(expect.any(String), [100, Infinity, 100]);

  cluster.kill("c");
  await doctor();
  expect(compare).toHaveBeenLastCalledWith(expect.any(String), [Infinity, Infinity, Infinity]);
});

// How a restore and a recovery end after a failure, Ctrl-C or a kill, on hosts in memory.
import { hash } from "node:crypto";
import fs from "node:fs";
import { beforeEach, describe, expect, it } from "vitest";
import { FakeCluster } from "../../../testing/hosts/cluster.ts";
import { DATA_DIR } from "../../../testing/hosts/host.ts";
import { PLAN, recordFileOf } from "./record.ts";
import { COPY } from "./snapshot-copy.ts";

const SNAPSHOT = import.meta.filename;
const RESTORE = `restore ${SNAPSHOT} a b c`;
const RECORD = recordFileOf({ dataDir: DATA_DIR });
const EXCHANGE = /"name":"exchange"/;
const MARK = /"oldIds"/;

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
});

const host = (name: string) => cluster.host(name);
const each = <T>(names: string, step: (name: string) => T): T[] => [...names].map(step);
const wipe = (names: string) => each(names, (name) => [cluster.kill(name), host(name).disks.clear()]);
const withActive = (unit: string) => [..."abc"].filter((name) => host(name).isActive(unit)).join("");
const withBlocked = (unit: string) => [..."abc"].filter((name) => host(name).isBlocked(unit)).join("");
const writes = () => cluster.events.filter((event) => event.startsWith("write"));
const commandsIn = (text: string) => [...text.matchAll(/^ {2}(etcdctl .*cluster .*)$/gm)].map(([, line]) => line!);
const leftovers = () =>
  [...cluster.hosts.values()].flatMap(({ address, files, built }) => [
    ...[...files.keys()].filter((file) => /snapshot$|\.json$|\.conf$/.test(file)).map((file) => `${address}:${file}`),
    ...(built ? [`${address} has a built member`] : []),
  ]);

/** b has the primary, and flannel needs etcd on a. */
function addClients(): void {
  each("abc", (name) => host(name).runPatroni({ isReplica: name !== "b", timeline: name === "b" ? 2 : 1 }));
  host("a").unit("etcd")["RequiredBy"] = "flannel";
  host("a").unit("flannel")["ActiveState"] = "active";
  Object.assign(host("c").unit("scheduler"), { ActiveState: "active", UnitFileState: "enabled" });
}

/** Runs the printed start lines, and returns their hosts in order. */
async function pasteStarts(text: string): Promise<string> {
  const lines = [...text.matchAll(/^ {2}on (\w): systemctl start (.*)$/gm)];
  for (const [, name = "", units = ""] of lines)
    await (await cluster.logIn(name))(["systemctl", "start", ...units.split(" ")]);
  return lines.map(([, name]) => name).join("");
}

async function doctor(hosts = "a b c") {
  const { exit, out } = await cluster.run(`doctor -w=json ${hosts}`);
  const { next, warnings } = JSON.parse(out);
  return { exit, warnings, commands: next.commands as string[] };
}

async function succeed(line: string) {
  const outcome = await cluster.paste(/^(?:env|etcdctl) /.test(line) ? line : `etcdctl cluster ${line}`);
  expect(outcome.exit, outcome.out + outcome.err).toBe(0);
  return outcome;
}

describe("a restore that has replaced no member", () => {
  it.each(["build a", "stop patroni on a", "stop etcd on a", "stop etcd on c"])(
    "is rolled back after Ctrl-C at %s, and leaves Patroni for the operator to start",
    async (moment) => {
      addClients();
      cluster.after[moment] = cluster.interrupt;
      const { exit, err } = await cluster.run(`${RESTORE} --stop=scheduler`);
      expect([exit, writes(), leftovers()], err).toEqual([130, [], []]);
      expect([withActive("etcd"), withActive("flannel")]).toEqual(["abc", "a"]);
      expect(cluster.events.filter((event) => /start (?:patroni|scheduler)/.test(event))).toEqual([]);

      expect(await pasteStarts(err)).toBe(moment === "build a" ? "" : "bac");
      expect([withActive("patroni"), withActive("scheduler")]).toEqual(["abc", "c"]);
    },
  );

  it("is rolled back if the exchange fails on all hosts", async () => {
    each("abc", (name) => Object.assign(host(name), { failing: EXCHANGE }));
    expect((await cluster.run(RESTORE)).err).toContain("No member was restored.");
    expect([withActive("etcd"), leftovers()]).toEqual(["abc", []]);
  });

  it("starts no member that is damaged, has no data, or did not run, and prints the line of one that ran", async () => {
    cluster = new FakeCluster("abcde");
    cluster.kill("c");
    cluster.after["stop etcd on e"] = () => {
      Object.assign(host("a").data!, { defect: "damaged" });
      host("b").disks.clear();
      cluster.interrupt();
    };
    const { err } = await cluster.run(`${RESTORE} d e`);
    expect(cluster.events.filter((event) => event.startsWith("start"))).toEqual(
      each("de", (at) => `start etcd on ${at}`),
    );
    expect(err).toMatch(/still stopped.*\n {2}on a: systemctl start etcd\n {2}on b: systemctl start etcd\n$/);
    expect(leftovers()).toEqual([]);
  });

  it.each([/systemctl stop/, MARK])("is rolled back on the others if a host is lost at %s", async (call) => {
    host("b").lost = { test: () => host("b").programs.some((line) => call.test(line)) };
    const { err } = await cluster.run(RESTORE);
    expect([host("a").isActive("etcd"), host("c").isActive("etcd"), withBlocked("etcd")]).toEqual([true, true, "b"]);

    host("b").lost = undefined;
    await succeed(commandsIn(err)[0]!);
    expect([withActive("etcd"), leftovers()]).toEqual(["abc", []]);
  });

  it("is not rolled back if a host is lost during its exchange, which may have happened", async () => {
    each("ac", (name) => Object.assign(host(name), { failing: EXCHANGE }));
    host("b").lost = { test: () => host("b").programs.some((line) => EXCHANGE.test(line)) };
    expect((await cluster.run(RESTORE)).err).toContain("cannot be called off");
    expect([withActive("etcd"), withBlocked("etcd")]).toEqual(["", "abc"]);
  });
});

describe.each([
  ["restore", RESTORE, () => {}, "abc", [/"name":"build"/, /systemctl stop/, MARK, EXCHANGE]],
  ["recover", "recover a b c", () => wipe("bc"), "a", [/systemctl stop/, /"name":"build"/, MARK, EXCHANGE]],
] as const)("cluster %s that is killed before its first exchange", (command, line, stage, ran, calls) => {
  async function killAt(call: RegExp): Promise<string[]> {
    addClients();
    stage();
    await cluster.killAt(call, `${line} --stop=scheduler`);
    const { exit, commands } = await doctor();
    expect([exit, commands]).toEqual([1, [expect.stringContaining(command), "etcdctl cluster unblock a b c"]]);
    return commands;
  }

  it.each(calls)("at %s is finished by doctor's first command", async (call) => {
    const { out } = await succeed((await killAt(call))[0]!);
    expect([writes().length, withActive("etcd"), withActive("flannel"), leftovers()]).toEqual([3, "abc", "a", []]);
    expect([withActive("patroni"), withActive("scheduler")]).toEqual(["", ""]);
    expect([await pasteStarts(out), withActive("patroni"), withActive("scheduler")]).toEqual(["bac", "abc", "c"]);
  });

  it.each(calls)("at %s is called off by doctor's second command", async (call) => {
    const { out } = await succeed((await killAt(call))[1]!);
    expect([writes(), withActive("etcd"), withActive("flannel"), leftovers()]).toEqual([[], ran, "a", []]);
    await pasteStarts(out);
    expect([withActive("patroni"), withActive("scheduler")]).toEqual(["abc", "c"]);
  });

  it("is not called off while a host that may have been exchanged is not examined", async () => {
    await killAt(EXCHANGE);
    const { exit, err } = await cluster.run("unblock b c");
    expect([exit, err, withBlocked("etcd")]).toEqual([1, expect.stringContaining("It also has a."), "abc"]);
  });

  it("is left as it is by a dry run of cluster unblock, or a no", async () => {
    await killAt(MARK);
    const before = leftovers();
    await succeed("unblock a b c --dry-run");
    await cluster.run("unblock a b c", { answer: "n" });
    expect([leftovers(), withActive("etcd")]).toEqual([before, ""]);
  });
});

it("a recovery names a disk that is too full for its record, and stops no member", async () => {
  wipe("bc");
  Object.assign(host("c"), { failing: /json\.new|"\$1\.new"/, freeKb: 0 });
  const { exit, err } = await cluster.run("recover a b c");
  expect([exit, err, withActive("etcd")]).toEqual([1, expect.stringMatching(/c:\S+, because that disk is full/), "a"]);
});

describe("after the first exchange", () => {
  async function exchangeOnlyA(): Promise<void> {
    each("bc", (name) => Object.assign(host(name), { failing: EXCHANGE }));
    await cluster.run(RESTORE);
    each("bc", (name) => Object.assign(host(name), { failing: undefined }));
    expect(writes()).toEqual(["write a"]);
  }

  it("a restore only goes forward", async () => {
    await exchangeOnlyA();
    for (const hosts of ["a b c", "b c"]) expect((await cluster.run(`unblock ${hosts}`)).exit).toBe(1);
    const { commands } = await doctor("b");
    expect([commands, withBlocked("etcd")]).toEqual([[`etcdctl cluster restore ${SNAPSHOT} b a c`], "abc"]);
    await succeed(commands[0]!);
    expect([writes(), leftovers()]).toEqual([each("abc", (name) => `write ${name}`), []]);
  });

  it.each(["build b", "stop etcd on c"])("Ctrl-C in another restore, at %s, lifts nothing", async (moment) => {
    await exchangeOnlyA();
    cluster.launch(host("c"));
    cluster.after[moment] = cluster.interrupt;
    expect((await cluster.run(`${RESTORE} -- --compact`)).exit).toBe(130);
    expect([host("b").isActive("etcd"), withBlocked("etcd")]).toEqual([false, "abc"]);
    expect((await succeed(RESTORE)).out).toContain("resumes the unfinished restore");
  });

  it("a wrong --unit does not lift the block of the right one", async () => {
    await exchangeOnlyA();
    each("abc", (name) => Object.assign(host(name).unit("other"), { Flags: JSON.stringify(host(name).flags) }));
    await cluster.killAt(EXCHANGE, `${RESTORE} --unit=other`);
    expect(withBlocked("etcd")).toBe("abc");
  });

  it("Ctrl-C does not keep a restore from starting its members", async () => {
    cluster.after["write a"] = cluster.interrupt;
    const { exit, err } = await cluster.run(RESTORE);
    expect([exit, withActive("etcd"), leftovers()], err).toEqual([130, "abc", []]);
  });

  it("a restore that is interrupted does not lift the blocks of an earlier recovery", async () => {
    cluster.kill("a", "b", "c");
    await cluster.killAt(/__join/, "recover a b c");
    cluster.after["stop etcd on a"] = cluster.interrupt;
    await cluster.run(`${RESTORE} -- --initial-cluster a=http://a:2380,b=http://b:2380,c=http://c:2380`);
    expect([writes(), withActive("etcd"), withBlocked("etcd")]).toEqual([["write a"], "", "abc"]);
  });
});

describe("Patroni and the units of --stop", () => {
  const RECOVER = "recover a b c --stop=scheduler";
  beforeEach(addClients);

  it.each([
    [`${RESTORE} --stop=scheduler`, "start etcd on a"],
    [RECOVER, "start etcd on c"],
  ])("stay stopped across a reboot during %s", async (line, moment) => {
    if (line === RECOVER) wipe("bc");
    cluster.after[moment] = () => each("bc", (name) => cluster.reboot(name));
    const { out } = await succeed(line);
    expect([withActive("patroni"), withActive("scheduler"), leftovers()]).toEqual(["", "", []]);
    expect([await pasteStarts(out), withActive("patroni")]).toEqual(["bac", "abc"]);
  });

  it("can be started after a failed join, while that host's etcd stays blocked", async () => {
    wipe("bc");
    host("c").failing = /__join/;
    const { exit, out } = await cluster.run(RECOVER);
    await pasteStarts(out);
    expect([exit, withActive("patroni"), withActive("scheduler"), withBlocked("etcd")]).toEqual([1, "abc", "c", "c"]);
  });

  it("can be started beside a blocked learner", async () => {
    Object.assign(cluster.history.members[2]!, { isLearner: true });
    wipe("b");
    await pasteStarts((await succeed(RECOVER)).out);
    expect([withActive("patroni"), withBlocked("etcd")]).toEqual(["abc", "c"]);
  });

  it("are named by a repeated run if one of them runs", async () => {
    wipe("bc");
    await cluster.killAt(/__join/, RECOVER);
    host("c").unit("patroni")["ActiveState"] = "active";
    expect((await succeed(RECOVER)).out).toContain("has stopped patroni on c, but that is running again");
  });

  it("are released by doctor's step if a restore is killed during its last check", async () => {
    cluster.after["start etcd on c"] = () => each("abc", (name) => Object.assign(host(name), { lost: /./ }));
    await cluster.run(RESTORE);
    each("abc", (name) => Object.assign(host(name), { lost: undefined }));
    const { exit, commands } = await doctor();
    expect([exit, withBlocked("patroni")]).toEqual([1, "abc"]);

    const { out } = await succeed(commands[0]!);
    expect([await pasteStarts(out), withActive("patroni"), leftovers()]).toEqual(["bac", "abc", []]);
    expect([writes().length, (await doctor()).exit]).toEqual([3, 0]);
  });

  it("are not ranked from only some of the hosts", async () => {
    await cluster.killAt(MARK, RESTORE);
    const { out } = await cluster.run("unblock a");
    expect([out.includes("which has the last primary's data"), out]).toEqual([
      false,
      expect.stringContaining("Compare `pg_controldata` on all hosts"),
    ]);
  });
});

describe("a recovery that cluster join finishes", () => {
  beforeEach(async () => {
    addClients();
    wipe("bc");
    await cluster.killAt(/__join/, "recover a b c");
    expect((await succeed("join b")).out).toContain("still keeps etcd from starting on c");
    expect(withBlocked("patroni")).toBe("abc");
  });

  it("leaves nothing but its snapshot, and says how to start Patroni", async () => {
    const { out } = await succeed("join c");
    expect([leftovers(), await pasteStarts(out), withActive("patroni")]).toEqual([[], "bca", "abc"]);
    expect([...host("a").files.keys()].filter((file) => file.includes("recovered-"))).toHaveLength(1);
  });

  it("is ended by the command that the join prints if it cannot reach the others", async () => {
    host("a").login = "denied";
    const [command] = commandsIn((await succeed("join c")).out);
    host("a").login = "works";
    const { out } = await succeed(command!);
    expect([leftovers(), await pasteStarts(out)]).toEqual([[], "bac"]);
  });

  it("does not mislead the next recovery, even if its record is left", async () => {
    // As an earlier release has left it.
    const { hosts, exchanges, ...record } = JSON.parse(host("a").files.get(RECORD)!);
    await succeed("join c");
    host("a").files.set(RECORD, JSON.stringify(record));
    expect(await doctor()).toMatchObject({ exit: 0, warnings: [expect.stringContaining("cluster unblock a`")] });

    wipe("c");
    expect((await doctor()).commands).toEqual(["etcdctl cluster join c"]);
    wipe("a");
    await succeed("recover a b c --yes");
    expect([host("b").data?.origin, leftovers()]).toEqual([expect.stringContaining("of b"), []]);
  });
});

it("a recovery joins the other hosts although one has rebooted, and so has lost this run's lock", async () => {
  wipe("bc");
  cluster.after["start etcd on a"] = () => host("c").lock?.lose();
  expect((await cluster.run("recover a b c")).out).toContain("serves with 2 of 3 members");
});

it("doctor names the copy of a restore that was killed at its question, and the command that removes it", async () => {
  host("a").files.set(COPY, "secrets");
  const { exit, warnings } = await doctor();
  await succeed(/`(.*)`/.exec(warnings[0])![1]!);
  expect([exit, leftovers(), cluster.events]).toEqual([0, [], []]);
});

describe.each([
  ["a restore before its exchange", RESTORE, MARK],
  ["a restore during its exchange", RESTORE, EXCHANGE],
  ["a recovery before its exchange", "recover a b c", MARK],
])("a host that was lost in %s, and returns to a cluster that was restored without it,", (_, line, call) => {
  beforeEach(async () => {
    if (line !== RESTORE) wipe("ab");
    await cluster.killAt(call, line);
    host("c").login = "unreachable";
    await succeed(`restore ${SNAPSHOT} a b -- --initial-cluster a=http://a:2380,b=http://b:2380`);
    host("c").login = "works";
  });

  it("is not unblocked, and joins by doctor's first command", async () => {
    const { exit, err } = await cluster.run("unblock a b c");
    expect([exit, err, withBlocked("etcd")]).toEqual([1, expect.stringContaining("another cluster"), "c"]);
    const { commands } = await doctor();
    expect((await cluster.run("doctor a b c")).out).not.toMatch(/unblock|unfinished/);
    await succeed(commands[0]!);
    expect([(await doctor()).exit, withActive("etcd"), leftovers()]).toEqual([0, "abc", []]);
  });

  it("is not started by the rollback of a further restore", async () => {
    cluster.after["stop etcd on a"] = cluster.interrupt;
    await cluster.run(`${RESTORE} -- --initial-cluster a=http://a:2380,b=http://b:2380,c=http://c:2380`);
    expect(withActive("etcd")).toBe("ab");
  });
});

it("cluster unblock lifts no block for the record of another data directory", async () => {
  each("bc", (name) => Object.assign(host(name), { failing: EXCHANGE }));
  await cluster.run(RESTORE);
  const { exit, err } = await cluster.run("unblock /srv/other a b c");
  expect([exit, err, withBlocked("etcd")]).toEqual([1, expect.stringContaining(RECORD), "abc"]);
});

describe("the plan.json of release 0.17.0", () => {
  const DROP_IN = "/etc/systemd/system/etcd.service.d/etcd-ts-blocked.conf";
  const members = "a=http://a:2380,b=http://b:2380,c=http://c:2380";
  const flags = ["--initial-cluster", members, "--initial-cluster-token", "old", "--bump-revision", "1000"];
  const plan = {
    key: JSON.stringify([hash("sha256", fs.readFileSync(SNAPSHOT))]),
    since: "2027-01-10T03:00:00Z",
    plan: {
      anyMachine: { members: ["a", "b", "c"], flags, restored: "old:1050", dropsShortLeases: true },
      snapshotData: { revision: 50 },
    },
    units: each("abc", (member) => ({ member, host: member, restarted: member === "c" ? ["flannel"] : [], held: [] })),
  };

  function stage(exchanged: string, { hasDropIn = true } = {}): void {
    cluster.kill("a", "b", "c");
    host("c").unit("flannel");
    for (const { files } of cluster.hosts.values()) {
      files.set(PLAN, JSON.stringify(plan));
      if (hasDropIn) files.set(DROP_IN, `[Unit]\nAssertPathExists=!${PLAN}\n`);
    }
    for (const name of exchanged) cluster.restorer.exchange(host(name), [...flags, `--data-dir=${DATA_DIR}`], "");
    for (const name of exchanged) Object.assign(host(name).data!.history, { restored: "old:1050" });
    cluster.events.length = 0;
  }

  it.each([true, false])("is resumed beside a restored majority that serves, with a drop-in: %s", async (hasDropIn) => {
    stage("ab", { hasDropIn });
    each("ab", (name) => cluster.launch(host(name)));
    expect((await succeed(RESTORE)).out).toContain("resumes the unfinished restore of 2027-01-10T03:00:00Z");
    expect([writes(), withActive("etcd"), withActive("flannel"), leftovers()]).toEqual([["write c"], "abc", "c", []]);
  });

  it("can be called off only if it has replaced no member", async () => {
    stage("");
    expect((await succeed("unblock a b c")).out).toContain("on a: systemctl start etcd\n");
    expect(leftovers()).toEqual([]);
    stage("a");
    expect([(await cluster.run("unblock a b c")).exit, withBlocked("etcd")]).toEqual([1, "abc"]);
  });

  it("cannot be called off if the plan that it has overwritten has replaced a member", async () => {
    stage("a");
    Object.assign(host("a").data!.history, { restored: "earlier:1050" });
    expect([(await cluster.run("unblock a b c")).exit, withBlocked("etcd")]).toEqual([1, "abc"]);
  });
});

/** Each row of the table in docs/operating/recovery.md, by the printed commands alone, on members of the real etcd. */
import { createHash } from "node:crypto";
import fs from "node:fs";
import { connect } from "@etcd-ts/client";
import { AlarmAction, AlarmType, Maintenance } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { commandsIn, followAdvice, runInstalled } from "../harness/advice.ts";
import { Authority } from "../harness/certificates.ts";
import { allocateMembers } from "../harness/cluster.ts";
import { freePort, Member, realBin, temporaryFolder, until } from "../harness/processes.ts";
import { fillProduction, PRODUCTION_BYTES, PRODUCTION_PREFIX } from "../harness/production-data.ts";

/** Machines whose settings never change. TLS is required on all ports but that of the harness's health check. */
async function machines(count: number) {
  const folder = temporaryFolder("disasters");
  const cwd = folder.path;
  const authority = await Authority.create(cwd);
  const { certFile, keyFile } = await authority.issue("member", "member");
  const all = await Promise.all(
    (await allocateMembers(cwd, Array(count).fill(realBin))).map(async (config) => ({
      ...config,
      peerUrl: `https://127.0.0.1:${config.peerPort}`,
      url: `https://127.0.0.1:${await freePort()}`,
      state: "new",
      member: undefined as Member | undefined,
    })),
  );
  type Machine = (typeof all)[number];
  const env: Record<string, string> = {
    ETCDCTL_CACERT: authority.caFile,
    ETCDCTL_CERT: certFile,
    ETCDCTL_KEY: keyFile,
    ETCDCTL_DIAL_TIMEOUT: "30s",
    ETCDCTL_COMMAND_TIMEOUT: "30s",
  };
  const [ca, cert, key] = [authority.caFile, certFile, keyFile].map((file) => fs.readFileSync(file)) as [
    Buffer,
    Buffer,
    Buffer,
  ];
  const launch = async (machine: Machine): Promise<void> => {
    const flags = [
      `--listen-client-urls=${machine.url},http://127.0.0.1:${machine.clientPort}`,
      `--advertise-client-urls=${machine.url}`,
      `--listen-peer-urls=${machine.peerUrl}`,
      `--initial-advertise-peer-urls=${machine.peerUrl}`,
      `--initial-cluster=${all.map(({ name, peerUrl }) => `${name}=${peerUrl}`)}`,
      `--initial-cluster-state=${machine.state}`,
      "--bcrypt-cost=4",
      ...["", "peer-"].flatMap((side) => [
        `--${side}cert-file=${certFile}`,
        `--${side}key-file=${keyFile}`,
        `--${side}trusted-ca-file=${authority.caFile}`,
        `--${side}client-cert-auth`,
      ]),
    ];
    machine.member = await Member.launch({ ...machine, flags });
  };
  const kill = (some = all) => Promise.all(some.map(({ member }) => member?.kill()));
  return {
    all,
    cwd,
    env,
    launch,
    kill,
    async start(some = all): Promise<void> {
      for (const machine of some) await launch(machine);
      await Promise.all(some.map(({ member }) => member?.ready()));
    },
    ctl: (some: readonly Machine[], ...words: string[]) =>
      runInstalled("etcdctl", [`--endpoints=${some.map(({ url }) => url)}`, ...words], {
        cwd,
        env,
      }),
    utl: (...words: string[]) => runInstalled("etcdutl", words, { cwd }),
    connect: ({ url }: Machine) =>
      connect({ endpoints: [url], tls: { ca, cert, key }, username: "root", password: "top" }),
    /** Runs the command of each machine, with its own path. */
    async restore(output: string, some = all, exitCodes = [0]): Promise<string> {
      const lines = output.match(/^etcdutl-ts .*/gm) ?? [];
      expect(lines).toHaveLength(count);
      let said = "";
      for (const { name, dataDir } of some) {
        const own = lines.map((line) => line.replace(/--data-dir \S+/, `--data-dir ${dataDir}`));
        said += await followAdvice(own, { cwd, only: new RegExp(` --name ${name} `), exitCodes });
      }
      return said;
    },
    async [Symbol.asyncDispose]() {
      await kill();
      folder[Symbol.dispose]();
    },
  };
}

type Site = Awaited<ReturnType<typeof machines>>;
type Machine = Site["all"][number];

async function write(site: Site, machine: Machine, acknowledged: Set<string>, prefix: string): Promise<void> {
  await using client = await site.connect(machine);
  for (let i = 0; i < 20; i++) {
    await until("a write succeeds", () => client.put(`/${prefix}/${i}`, "v".repeat(100 * i)));
    acknowledged.add(`/${prefix}/${i}`);
  }
}

async function expectServed(site: Site, acknowledged: Set<string>): Promise<void> {
  for (const machine of site.all) {
    await using client = await site.connect(machine);
    expect([...(await client.getAll("/").strings()).keys()]).toEqual([...acknowledged].sort());
    await client.put("at once", "yes");
  }
}

async function dryRun({ utl, all }: Site, snapshot: string): Promise<string> {
  const { code, stdout, stderr } = await utl(
    "snapshot",
    "restore",
    snapshot,
    `--data-dir=${all[0]?.dataDir}`,
    "--replace",
    "--dry-run",
  );
  expect(code, stderr).toBe(0);
  return stdout;
}

/** Follows `inspect` and `salvage`, and returns the output with the command of each machine. */
async function salvaged(site: Site, inspected: string): Promise<string> {
  const { cwd } = site;
  fs.rmSync(`${cwd}/salvaged.db`, { force: true });
  const report = await followAdvice(inspected, { cwd, only: / salvage /, exitCodes: [0, 20] });
  expect(report).toMatch(/^Complete:|you can go on/im);
  const [forAll = ""] = commandsIn(report).filter((command) => command.includes("--print-commands"));
  return await followAdvice([forAll], { cwd });
}

async function doctor({ ctl }: Site, some: readonly Machine[]): Promise<{ text: string; command: string }[]> {
  const { findings } = JSON.parse((await ctl(some, "doctor", "--interval=10ms", "-w", "json")).stdout);
  return findings.filter(({ step }: { step: string }) => ["cluster", "quorum", "connection", "alarm"].includes(step));
}

const finding = (site: Site, machine: Machine, part: string) =>
  until(`doctor says: ${part}`, async () => (await doctor(site, [machine])).find(({ text }) => text.includes(part)));

/** The cluster is restored once. On the way, one machine is forgotten, and `doctor` has its member replaced. */
async function giveItAPast(site: Site, acknowledged: Set<string>): Promise<void> {
  const { all, ctl, env, cwd } = site;
  const [first, last] = [all[0], all.at(-1)] as [Machine, Machine];
  await site.start();
  for (const line of ["user add root:top", "user grant-role root root", "auth enable"])
    await until(line, async () =>
      /^$|already exists/.test((await ctl([first], ...line.split(" "))).stderr.replace(/^[{].*\n/gm, "")),
    );
  env["ETCDCTL_USER"] = "root:top";
  await write(site, first, acknowledged, "first");
  await ctl([first], "snapshot", "save", "first.db");
  await site.kill();
  await site.restore(await dryRun(site, "first.db"), all.slice(0, -1));
  await site.launch(last);
  await site.start(all.slice(0, -1));
  const forgotten = await finding(site, first, `${last.peerUrl} has never joined`);
  const values = { NAME: last.name, " --dry-run": "" };
  await followAdvice([forgotten.command], { cwd, env, values });
  await site.kill([last]);
  fs.rmSync(last.dataDir, { recursive: true });
  last.state = "existing";
  await site.start([last]);
}

/** The snapshot has the alarm of a member that the restore ends. */
async function loseAllDisks(site: Site, acknowledged: Set<string>): Promise<void> {
  const [first] = site.all as [Machine];
  await write(site, first, acknowledged, "nightly");
  {
    await using client = await site.connect(first);
    await client.call(Maintenance.methods.alarm, {
      action: AlarmAction.Activate,
      alarm: AlarmType.NoSpace,
      memberId: 7n,
    });
  }
  await site.ctl([first], "snapshot", "save", "--compress", "nightly.db.gz");
  await site.kill();
  for (const { dataDir } of site.all) fs.rmSync(dataDir, { recursive: true });
  const output = await dryRun(site, "nightly.db.gz");
  await site.restore(output);
  await site.start();
  await first.member?.stop();
  expect(await site.restore(output, [first], [1])).toContain("etcd has run on the result");
  await site.start([first]);
  await expectServed(site, acknowledged);
}

/** Of five members two survive, and the one that `doctor` sees is behind. One machine runs the command of another output. */
async function loseQuorum(site: Site, acknowledged: Set<string>): Promise<void> {
  const { all, cwd } = site;
  const survivors = all.slice(0, all.length >> 1);
  const [first, newest, last] = [all[0], survivors.at(-1), all.at(-1)] as [Machine, Machine, Machine];
  await site.kill(survivors.slice(0, -1));
  await write(site, newest, acknowledged, "last");
  await site.kill(all.slice(survivors.length));
  for (const { dataDir } of all.slice(survivors.length)) fs.rmSync(dataDir, { recursive: true });
  const lost = await finding(site, newest, "the quorum is lost");
  await site.kill();
  const values = { DATA_DIR: survivors.map(({ dataDir }) => dataDir).join(" ") };
  const output = await salvaged(site, await followAdvice(lost.text, { cwd, values }));
  await site.restore(output, all.slice(0, -1));
  await site.restore(await dryRun(site, "salvaged.db"), [last]);
  await site.launch(last);
  await site.start(all.slice(0, -1));
  await finding(site, first, `${last.peerUrl} has never joined`);
  await site.kill([last]);
  await site.restore(output, [last]);
  await site.start([last]);
  await expectServed(site, acknowledged);
  await until("doctor finds nothing", async () => (await doctor(site, all)).length === 0);
}

/** The first member stops early, so its folder lacks writes. */
async function restoreWrongSnapshot(site: Site, acknowledged: Set<string>): Promise<void> {
  const [first, second] = site.all as [Machine, Machine];
  await first.member?.stop();
  await write(site, second, acknowledged, "before the mistake");
  await site.kill();
  const said = await site.restore(await dryRun(site, "first.db"));
  await site.start();
  await site.kill();
  const kept = [...said.matchAll(/The old data is in (.*)\./g)].map(([, folder]) => folder as string);
  await site.restore(await salvaged(site, (await site.utl("inspect", ...kept)).stdout));
  await site.start();
  await expectServed(site, acknowledged);
}

it.skipIf(!realBin).each([
  { count: 3, disasters: [loseAllDisks, loseQuorum, restoreWrongSnapshot] },
  // Only a lost quorum differs with five members, because it leaves two survivors to choose from.
  { count: 5, disasters: [loseQuorum] },
])(
  "$count members of etcd come back from each disaster by the same two steps",
  async ({ count, disasters }) => {
    await using site = await machines(count);
    const acknowledged = new Set<string>();
    for (const step of [giveItAPast, ...disasters]) await step(site, acknowledged);
  },
  600_000,
);

it.skipIf(!realBin)(
  "two lost disks on which etcd has restarted are salvaged, restored and defragmented",
  async () => {
    await using site = await machines(3);
    const { all, cwd, ctl } = site;
    const [survivor, ...lost] = all as [Machine, ...Machine[]];
    await site.start();
    const contentOf = async (machine: Machine) => {
      await using client = await site.connect(machine);
      const hash = createHash("sha256");
      for await (const { key, value } of client.getAll(PRODUCTION_PREFIX)) hash.update(key).update(value);
      return hash.digest("hex");
    };
    {
      await using client = await site.connect(survivor);
      await fillProduction(client, { bytes: PRODUCTION_BYTES.small });
    }
    const content = await contentOf(survivor);
    await site.kill(lost);
    for (const machine of lost) {
      fs.rmSync(machine.dataDir, { recursive: true });
      await site.launch(machine);
      await machine.member?.ended();
      expect(machine.member?.log).toContain("has already been bootstrapped");
    }
    const { text } = await finding(site, survivor, "the quorum is lost");
    await site.kill();
    const values = { DATA_DIR: all.map(({ dataDir }) => dataDir).join(" ") };
    await site.restore(await salvaged(site, await followAdvice(text, { cwd, values })));
    await site.start();
    expect(await ctl(all, "defrag", "--cluster", "--when=free >= 0%")).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("3 of 3"),
    });
    for (const machine of all) expect(await contentOf(machine)).toBe(content);
    const hashes = (await ctl(all, "endpoint", "hashkv")).stdout.match(/\d+$/gm);
    expect(hashes).toEqual(Array(3).fill(hashes?.[0]));
  },
  600_000,
);

/** A backup that nobody looks after: the settings of its unit, a standby, retention, verification and its status. */
import fs from "node:fs";
import path from "node:path";
import { Repository } from "@etcd-ts/backup";
import { type Client, connect } from "@etcd-ts/client";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { afterAll, beforeAll, expect, it } from "vitest";
import { freePort, httpGet, Member, repoRoot, run, temporaryFolder, until } from "../harness/processes.ts";
import { Backup, exported, rangesOf, ShiftedClock, segmentsOf, storedRevision, tools } from "./harness.ts";

const folder = temporaryFolder("backup-unattended");
const inFolder = (name: string) => path.join(folder.path, name);
let member: Member;
let client: Client;

beforeAll(async () => {
  member = await Member.start({ dataDir: inFolder("data") });
  client = await connect({ endpoints: member.endpoint });
});

afterAll(async () => {
  client?.close();
  await member?.kill();
  folder[Symbol.dispose]();
});

const backup = (args: string[], env = {}) => run("etcdctl", ["backup", ...args], { bin: tools, env });
const flags = () => ["--endpoints", member.endpoint, "--flush-interval=50ms"];
const deployed = (name: string) => fs.readFileSync(path.join(repoRoot, "deploy", name), "utf8");
const put = async (repository: string, value: string) => {
  const { modRevision } = await client.put("k", value);
  await until("the put is stored", () => storedRevision(repository) >= modRevision);
};

it("the unit's settings never give a backup without encryption, and with a key they prune and verify", async () => {
  const repository = inFolder("unit");
  const settings = Object.fromEntries(
    deployed("etcd-backup.env")
      .match(/^\w+=.*/gm)!
      .map((line) => line.split("=")),
  );
  const env = { ...settings, ETCDCTL_ENDPOINTS: member.endpoint };
  expect((await backup(["run", repository], env)).stderr).toContain("ETCDCTL_RECIPIENT is empty");
  expect((await backup(["run", repository, "--recipient="])).stderr).toMatch(/--recipient.* empty/);
  expect(fs.existsSync(repository)).toBe(false);

  const identity = await generateX25519Identity();
  fs.writeFileSync(inFolder("key.txt"), identity);
  const keys = { ETCDCTL_RECIPIENT: await identityToRecipient(identity), ETCDCTL_IDENTITY: inFolder("key.txt") };
  const clock = new ShiftedClock(folder.path);
  const filled = { ...env, ...keys, ...clock.env, ETCDCTL_VERIFY_INTERVAL: "24h" };
  let log = "";
  for (let run = 0; run < 6; run++) {
    clock.step(8 * 86_400_000);
    log = (
      await backup(["run", repository, "--once"], run < 5 ? { ...filled, ETCDCTL_VERIFY_INTERVAL: "9000h" } : filled)
    ).stderr;
  }
  expect(log).toMatch(/verified the repository: clean\n.* pruned 1 of 5 bases/);
  expect((await run("etcdutl", ["export", repository], { bin: tools })).stderr).toContain("is encrypted");
});

it("a standby takes over from a killed writer, without a gap", async () => {
  const repository = inFolder("standby");
  const port = await freePort();
  await using first = new Backup([repository, ...flags(), "--standby"]);
  await first.logs("saved the base");
  await using second = new Backup([repository, ...flags(), "--standby", `--listen-metrics=127.0.0.1:${port}`]);
  await second.logs(`standing by for process ${first.process.pid} `);
  expect(await httpGet(`http://127.0.0.1:${port}/metrics`)).toContain("\netcd_backup_active 0\n");
  await first.end("SIGKILL");
  await put(repository, "taken over");
  expect(await httpGet(`http://127.0.0.1:${port}/metrics`)).toContain("\netcd_backup_active 1\n");
  expect([await rangesOf(repository), await exported([repository])]).toMatchObject([
    [{ chain: 1 }],
    { k: "taken over" },
  ]);
});

it("prune keeps what the variables of the backup keep, and removes nothing by them alone", async () => {
  const repository = inFolder("variables");
  for (let run = 0; run < 2; run++) await backup(["run", repository, ...flags(), "--once", "--base-interval=1ms"], {});
  const prune = (env: Record<string, string>, ...rules: string[]) => backup(["prune", repository, ...rules], env);
  expect((await prune({ ETCDCTL_KEEP_WITHIN: "6m" }, "--keep-last=1")).stdout).toContain("Removed 0 of 2 bases");
  expect((await prune({ ETCDCTL_KEEP_DAILY: "seven" }, "--keep-last=1")).code).toBe(128);
  expect((await prune({ ETCDCTL_KEEP_LAST: "1" })).code).toBe(128);
  expect((await prune({}, "--keep-last=1")).stdout).toContain("Removed 1 of 2 bases");
});

it("a setting of retention or encryption that has no effect gives a warning", async () => {
  const repository = inFolder("overridden");
  const [one, other] = await Promise.all([0, 1].map(async () => identityToRecipient(await generateX25519Identity())));
  const env = { ETCDCTL_KEEP_WITHIN: "90d", ETCDCTL_KEEP_WEEKLY: "4", ETCDCTL_RECIPIENT: one };
  const ignored = async (...args: string[]) => (await backup(args, env)).stderr.match(/\w+(?= is ignored)/g);
  expect(await ignored("run", repository, ...flags(), "--once", "--keep-within=7d", `--recipient=${other}`)).toEqual([
    "ETCDCTL_RECIPIENT",
    "ETCDCTL_KEEP_WITHIN",
  ]);
  expect(await ignored("prune", repository, "--keep-within=7d")).toEqual(["ETCDCTL_KEEP_WITHIN"]);

  const fromFiles = { ETCDCTL_KEEP_WITHIN: "90d\n", ETCDCTL_RECIPIENT: `${other}\n` };
  const { code, stderr } = await backup(["run", `${repository}\n`, ...flags(), "--once"], fromFiles);
  expect([code, stderr.match(/^Warning: .*/gm)]).toEqual([0, [expect.stringContaining("a line break at one end")]]);
});

it("a prune that fails shows in the metrics", async () => {
  const repository = inFolder("prune-failed");
  await backup(["run", repository, ...flags(), "--once"]);
  fs.writeFileSync(path.join(repository, "chain-0001/base-29990101T000000000Z.json"), "damaged");
  const address = `127.0.0.1:${await freePort()}`;
  await using running = new Backup([repository, ...flags(), "--keep-last=1", `--listen-metrics=${address}`]);
  await running.logs("is damaged");
  await until("the metrics report it", async () =>
    (await httpGet(`http://${address}/metrics`)).includes("_prune_failed 1\n"),
  );
});

it("verify notices that the end of an earlier chain is lost, also after a prune", async () => {
  const repository = inFolder("lost-end");
  const once = (endpoint: string) => backup(["run", repository, "--endpoints", endpoint, "--once"]);
  for (const value of ["older", "last"]) {
    await client.put("k", value);
    await once(member.endpoint);
  }
  const last = segmentsOf(repository).at(-1)!;
  await using other = await Member.start({ dataDir: inFolder("other") });
  await once(other.endpoint);
  await backup(["prune", repository, "--keep-last=1"]);
  expect((await backup(["verify", repository])).code).toBe(0);
  for (const name of segmentsOf(repository)) if (name >= last && name.includes("chain-0001")) fs.rmSync(name);
  const stdout = expect.stringMatching(/chain-0001\/changes-\d+-\*\.seg is missing/);
  expect(await backup(["verify", repository])).toMatchObject({ code: 20, stdout });
});

it("a frozen writer loses its place, and its late write does no harm", async () => {
  const repository = inFolder("frozen");
  await using first = new Backup([repository, ...flags(), "--standby"]);
  await first.logs("saved the base");
  await put(repository, "before");
  first.process.kill("SIGSTOP");
  // Makes its state look like one that another machine has written long ago.
  const opened = await Repository.open({ location: repository });
  const name = "writers/0000000001.json";
  const { checksum: _, ...state } = (await opened.readJson<{ checksum: string }>(name))!;
  await opened.store.write(name, opened.encodeJson({ ...state, pidSpace: "other", aliveMs: 0 }));
  await using second = new Backup([repository, ...flags(), "--standby"]);
  await put(repository, "after");
  const fence = segmentsOf(repository).find((each) => /changes-0*(\d+)-(?!0*\1-)/.test(each))!;
  fs.writeFileSync(fence.replace(/changes-(\d+)-\d+/, "changes-$1-$1"), "a late write");
  first.process.kill("SIGCONT");
  await first.logs(`standing by for process ${second.process.pid} `);
  expect(await exported([repository])).toEqual({ k: "after" });
});

it("status is one line, and fails for an old moment and after a failed verification", async () => {
  const repository = inFolder("status");
  const once = (...args: string[]) => backup(["run", repository, ...flags(), "--once", ...args]);
  await once();
  expect(await backup(["status", repository])).toMatchObject({ code: 0, stdout: expect.stringMatching(/^OK: .*\n$/) });
  const old = await backup(["status", repository, "--max-age=1ms", "-w", "json"]);
  expect([old.code, JSON.parse(old.stdout)]).toMatchObject([1, { ok: false, revision: storedRevision(repository) }]);
  const snapshot = path.join(repository, (await rangesOf(repository))[0]!.bases[0]!.object);
  fs.writeFileSync(snapshot, fs.readFileSync(snapshot).fill("x", 40, 44));
  const address = `127.0.0.1:${await freePort()}`;
  await using running = new Backup([repository, ...flags(), "--verify-interval=1h", `--listen-metrics=${address}`]);
  await running.logs(`verification has failed: ${snapshot} is `);
  await until("the metrics report it", async () =>
    String(await httpGet(`http://${address}/metrics`)).includes("\netcd_backup_verification_failed 1\n"),
  );
  await running.logs("saved the base");
  await running.end("SIGTERM");
  expect((await backup(["status", repository])).stdout).toMatch(/^FAILED: the last verification has failed: .*\n$/);
});

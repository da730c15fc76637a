/** A backup that nobody looks after: the settings of its unit, a standby, retention, verification and its status. */
import fs from "node:fs";
import path from "node:path";
import { Repository } from "@etcd-ts/backup";
import { type Client, connect } from "@etcd-ts/client";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { afterAll, beforeAll, expect, it } from "vitest";
import { parse } from "yaml";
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

  const identity = await generateIdentity();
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

it("a standby with the flags of the Kubernetes manifest takes over from a killed writer, without a gap", async () => {
  const repository = inFolder("standby");
  const port = await freePort();
  const { args } = parse(deployed("etcd-backup.yaml")).spec.template.spec.containers[0] as { args: string[] };
  const local = args
    .filter((each) => !/^--(endpoints|cacert|cert|key)=/.test(each))
    .map((each) => each.replace("$(HOST_IP)", "127.0.0.1").replace("9379", String(port)));
  await using first = new Backup([repository, ...flags(), "--standby"]);
  await first.logs("saved the base");
  await using second = new Backup([repository, ...flags(), ...local]);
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

/** The alert rules and the dashboard in deploy/. */
import { spawn, spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { expect, it, onTestFinished } from "vitest";
import {
  freePort,
  httpGet,
  Member,
  must,
  ourBin,
  realBin,
  repoRoot,
  temporaryFolder,
  until,
} from "../harness/processes.ts";

const RULES = path.join(repoRoot, "deploy/prometheus-alerts.yml");
const rules = fs.readFileSync(RULES, "utf8");
const dashboard = JSON.parse(fs.readFileSync(path.join(repoRoot, "deploy/grafana-dashboard.json"), "utf8"));
const queries: string[] = dashboard.panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr));

const member = (name: string, instance = "a", more = "") => `${name}{job="etcd",instance="${instance}"${more}}`;
const backup = (name: string, instance = "writer") => `${name}{job="etcd-backup",instance="${instance}"}`;
const fsync = (le: string) => member("etcd_disk_wal_fsync_duration_seconds_bucket", "a", `,le="${le}"`);
const calls = (method: string, code: string) =>
  member("grpc_server_handled_total", "a", `,grpc_method="${method}",grpc_code="${code}"`);
/** Every other scrape fails. */
const withMissedScrapes = (value: number) => `${value} stale `.repeat(15).trim();
/** One sample a minute. The standby writes nothing, so its age grows. */
const HEALTHY: Record<string, string> = {
  ...Object.fromEntries(["a", "b", "c"].map((each) => [member("up", each), "1x30"])),
  [member("etcd_server_has_leader")]: "1x30",
  [member("etcd_server_leader_changes_seen_total")]: "1x20 2x10",
  ...Object.fromEntries(["0.008", "1.024", "+Inf"].map((le) => [fsync(le), "0+100x30"])),
  [member("etcd_mvcc_db_total_size_in_bytes")]: "70x30",
  [member("etcd_server_quota_backend_bytes")]: "100x30",
  [member("etcd_ts_disk_free_bytes")]: "500x30",
  [member("etcd_ts_disk_reserve_bytes")]: "20x30",
  [member("etcd_ts_wal_disk_free_bytes")]: "500x30",
  [member("etcd_ts_wal_disk_reserve_bytes")]: "64x30",
  [member("etcd_ts_database_file_bytes")]: "100x30",
  [member("etcd_ts_database_damaged")]: "0x30",
  [member("etcd_ts_database_repairs_total")]: "0x30",
  [member("etcd_ts_audit_lost_lines_total")]: "0x30",
  [calls("Txn", "OK")]: "0+100x30",
  [calls("Txn", "ResourceExhausted")]: "500+1x30",
  [calls("Range", "Unavailable")]: "0+100x30",
  [backup("etcd_backup_start_time_seconds")]: "1x10 600x20",
  [backup("etcd_backup_base_age_seconds")]: "86000+60x30",
  [backup("etcd_backup_base_interval_seconds")]: "86400x30",
  [backup("etcd_backup_prune_failed")]: "0x5 1x10 0x15",
  [backup("up")]: "1x30",
  [backup("etcd_backup_active")]: "1x30",
  [backup("etcd_backup_last_good_age_seconds")]: "5x30",
  [backup("etcd_backup_gaps_total")]: "0x30",
  [backup("etcd_backup_lost_objects_total")]: "0x30",
  [backup("etcd_backup_verification_failed")]: "0x30",
  [backup("up", "standby")]: "1x30",
  [backup("etcd_backup_active", "standby")]: "0x30",
  [backup("etcd_backup_last_good_age_seconds", "standby")]: "0+60x30",
};
const vanished = (job: string) =>
  Object.fromEntries(
    Object.keys(HEALTHY)
      .filter((series) => series.includes(`job="${job}"`))
      .map((series) => [series, `${Number.parseInt(HEALTHY[series]!, 10)}x3 stale`]),
  );
const LEARNER_DOWN = { [member("up", "d")]: "1x3 0x27", [member("etcd_server_is_learner", "d")]: "1x3 stale" };
const FAULTS: [alerts: string[], changes: Record<string, string>, unit?: "m" | "h"][] = [
  [[], {}],
  [[], { [member("etcd_server_quota_backend_bytes")]: "0x30", [backup("up", "standby")]: "0x30" }],
  [["EtcdMemberDown"], { [member("up")]: "0x30" }],
  [["EtcdMemberDown", "EtcdQuorumDown"], { [member("up")]: "0x30", [member("up", "b")]: "0x30" }],
  [["EtcdMemberDown"], { ...LEARNER_DOWN, [member("up")]: "0x30" }],
  [["EtcdMembersVanished"], vanished("etcd")],
  [["EtcdBackupNotRunning"], vanished("etcd-backup")],
  [["EtcdBackupVerificationFailed"], { [backup("etcd_backup_verification_failed")]: "0x10 1x20" }],
  [["EtcdNoLeader"], { [member("etcd_server_has_leader")]: "0x30" }],
  [["EtcdLeaderChangesOften"], { [member("etcd_server_leader_changes_seen_total")]: "0+1x30" }],
  [["EtcdSlowDisk"], { [fsync("0.008")]: "0+50x30" }],
  [["EtcdDatabaseNearQuota"], { [member("etcd_mvcc_db_total_size_in_bytes")]: "90x30" }],
  [["EtcdDiskNearlyFull"], { [member("etcd_ts_wal_disk_free_bytes")]: "150x30" }],
  [["EtcdDiskNearlyFull"], { [member("etcd_ts_disk_free_bytes")]: "90x30" }],
  [["EtcdDatabaseDamaged"], { [member("etcd_ts_database_damaged")]: "1x30" }],
  [["EtcdDatabaseDamaged"], { [member("etcd_ts_database_repairs_total")]: "0x10 1x20" }],
  [["EtcdBackupNotRunning"], { [backup("up")]: "0x30", [backup("etcd_backup_active")]: "1 stale" }],
  [["EtcdBackupBehind"], { [backup("etcd_backup_last_good_age_seconds")]: "0+60x30" }],
  [["EtcdWritesRefused"], { [calls("Txn", "ResourceExhausted")]: "0+50x30" }],
  [["EtcdAlarmRaised"], { [member("etcd_debugging_server_alarms", "a", ',alarm_type="NOSPACE"')]: "1x30" }],
  [["EtcdAuditLinesLost"], { [member("etcd_ts_audit_lost_lines_total")]: "0x10 3x20" }],
  [["EtcdAutoDefragWaiting"], { [member("etcd_ts_auto_defrag_waiting", "a", ',reason="space"')]: "1x30" }, "h"],
  [["EtcdBackupAbsent"], Object.fromEntries(Object.keys(vanished("etcd-backup")).map((series) => [series, "_"]))],
  [["EtcdBackupRestarting"], { [backup("etcd_backup_start_time_seconds")]: "0+60x30" }],
  [["EtcdBackupBaseOld"], { [backup("etcd_backup_base_age_seconds")]: "172800+60x30" }],
  [["EtcdBackupPruneFailing"], { [backup("etcd_backup_prune_failed")]: withMissedScrapes(1) }],
  [["EtcdNoLeader"], { [member("etcd_server_has_leader")]: withMissedScrapes(0) }],
  [["EtcdDatabaseNearQuota"], { [member("etcd_mvcc_db_total_size_in_bytes")]: withMissedScrapes(90) }],
  [
    ["EtcdBackupBehind"],
    {
      [backup("etcd_backup_last_good_age_seconds")]: withMissedScrapes(900),
      [backup("etcd_backup_active")]: withMissedScrapes(1),
    },
  ],
  [["EtcdBackupGap"], { [backup("etcd_backup_gaps_total")]: "0x10 1x20" }],
  [["EtcdBackupGap"], { [backup("etcd_backup_gaps_total")]: "1x30" }],
  [["EtcdMassDeletion"], { [backup("etcd_backup_mass_deletions_total")]: "1x30" }],
  [["EtcdBackupObjectLost"], { [backup("etcd_backup_lost_objects_total")]: "1x30" }],
  [
    ["EtcdBackupObjectLost"],
    {
      [backup("etcd_backup_lost_objects_total")]: "0x10 1x20",
      [backup("etcd_backup_start_time_seconds")]: "-9000x30",
    },
  ],
  [["EtcdMassDeletion"], { [backup("etcd_backup_mass_deletions_total")]: "0x10 1x20" }],
];

it.skipIf(spawnSync("promtool", ["--version"]).error)(
  "each fault fires its alerts and no others, and the dashboard's queries parse",
  () => {
    expect(new Set(FAULTS.flatMap(([alerts]) => alerts))).toEqual(new Set(rules.match(/(?<=alert: )\w+/g)));
    using folder = temporaryFolder("alerts");
    const write = (name: string, content: unknown) =>
      fs.writeFileSync(path.join(folder.path, name), JSON.stringify(content));
    const recorded = queries.map((expr, i) => ({
      record: `panel_${i}`,
      expr: expr.replaceAll("$__rate_interval", "5m"),
    }));
    write("panels.yml", { groups: [{ name: "panels", rules: recorded }] });
    const tests = FAULTS.map(([alerts, changes, unit = "m"]) => ({
      interval: `1${unit}`,
      input_series: Object.entries({ ...HEALTHY, ...changes }).map(([series, values]) => ({ series, values })),
      promql_expr_test: [
        {
          expr: 'group by (alertname) (ALERTS{alertstate="firing"})',
          eval_time: unit === "m" ? "25m" : "27h",
          exp_samples: alerts.map((name) => ({ labels: `{alertname="${name}"}`, value: 1 })),
        },
      ],
    }));
    for (const step of ["1m", "1h"]) {
      const own = tests.filter(({ interval }) => interval === step);
      write(`${step}.yml`, {
        rule_files: step === "1m" ? [RULES] : [RULES, "panels.yml"],
        evaluation_interval: step,
        tests: own,
      });
    }
    const { status, stdout, stderr } = spawnSync("promtool", ["test", "rules", "1m.yml", "1h.yml"], {
      cwd: folder.path,
      encoding: "utf8",
    });
    expect(status, stdout + stderr).toBe(0);
  },
);

it.for([
  ["our server", ourBin],
  ["etcd", realBin],
])("%s and the backup export every metric of the rules and the dashboard", async ([, bin], { skip }) => {
  if (!bin) return skip();
  using folder = temporaryFolder("metrics");
  const flags = bin === ourBin ? ["--audit-log=audit.log", "--auto-defrag-when=free>1GiB"] : [];
  await using server = await Member.start({ bin, dataDir: path.join(folder.path, "data"), flags });
  const [at, address] = [`--endpoints=${server.endpoint}`, `127.0.0.1:${await freePort()}`];
  await must("etcdctl", [at, "put", "a", "b"]);
  const args = [at, "backup", "run", path.join(folder.path, "repository"), `--listen-metrics=${address}`];
  const writer = spawn(path.join(ourBin, "etcdctl"), args, { stdio: "ignore" });
  onTestFinished(() => void writer.kill("SIGKILL"));
  const text =
    (await until("the backup serves metrics", () => httpGet(`http://${address}/metrics`))) +
    (await httpGet(`${server.clientUrl}/metrics`));
  writer.kill("SIGKILL");
  // The last one is a metric of etcd 3.6.
  const exported = new Set([...text.match(/(?<=^|^# TYPE )\w+/gm)!, "etcd_debugging_server_alarms"]);
  const named = [rules, ...queries].join().match(/\b(?:etcd|grpc_server|process)_\w+/g) ?? [];
  expect(named.length).toBeGreaterThan(20);
  expect(named.filter((name) => !exported.has(name) && (bin === ourBin || !name.startsWith("etcd_ts_")))).toEqual([]);
});

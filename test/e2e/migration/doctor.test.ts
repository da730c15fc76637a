/** Checks `doctor --target-version` against the real programs. */
import { expect, it } from "vitest";
import {
  TARGET_VERSIONS,
  VERSIONED_FLAGS,
} from "../../../packages/etcdctl/src/commands/doctor/target-version/flags.ts";
import { followAdvice, runInstalled, serves } from "../harness/advice.ts";
import { Authority } from "../harness/certificates.ts";
import { freePort, Member, must, run, until } from "../harness/processes.ts";
import { BINS, type Release, StockCluster } from "./stock-cluster.ts";

it.for(TARGET_VERSIONS)("etcd %s lacks exactly the flags that the table says", async (version, { skip }) => {
  const bin = BINS[version as Release] ?? skip();
  const wrong: string[] = [];
  for (const flag of new Set(VERSIONED_FLAGS.flatMap(({ flag, replacement }) => [flag, replacement ?? flag]))) {
    const { stderr } = await run(
      "etcd",
      ["--version", `--${flag}${flag.startsWith("feature-gates=") ? "=true" : ""}`],
      { bin },
    );
    const rows = VERSIONED_FLAGS.filter((row) => row.flag === flag || flag.startsWith(`${row.flag}=`));
    if (/not defined|invalid value/.test(stderr) !== rows.some(({ lackedBy }) => lackedBy.includes(version)))
      wrong.push(flag);
  }
  expect(wrong).toEqual([]);
});

it.skipIf(!BINS["3.5"])("doctor names the flags to change, and its dry run works beside the member", async () => {
  await using cluster = new StockCluster();
  await cluster.start("3.5", "--enable-v2", "--wal-dir", cluster.at("the log"));
  // Hashing commits the database.
  await cluster.call("maintenance/hash");
  const { code, stdout } = await runInstalled("etcdctl", [
    "--endpoints",
    cluster.first.endpoint,
    "doctor",
    "--interval=10ms",
    "--target-version=3.6",
  ]);
  expect(code).toBe(1);
  expect(stdout).toMatch(/remove\s+--enable-v2[\s\S]*environment variables/);
  const output = await followAdvice(stdout, { only: /migrate/, check: () => serves(cluster.first) });
  expect(output).toMatch(/obstacle +the WAL has \d+ v2 request/);
});

it.skipIf(!BINS["3.5"])(
  "doctor asks for the v2 API with TLS and authentication, and logs no entry for it",
  async () => {
    await using cluster = new StockCluster();
    const authority = await Authority.create(cluster.folder.path);
    const { certFile, keyFile } = await authority.issue("root", "root");
    const url = `https://127.0.0.1:${await freePort()}`;
    const flags = [
      ...[`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`, "--bcrypt-cost=4", "--client-cert-auth"],
      ...[`--cert-file=${certFile}`, `--key-file=${keyFile}`, `--trusted-ca-file=${authority.caFile}`],
    ];
    const env = {
      ETCDCTL_ENDPOINTS: url,
      ETCDCTL_CACERT: authority.caFile,
      ETCDCTL_CERT: certFile,
      ETCDCTL_KEY: keyFile,
    };
    const bin = String(BINS["3.5"]);
    const ask = (line: string) => until(line, () => must("etcdctl", line.split(" "), { env, bin }));
    const index = async () => JSON.parse(await ask("endpoint status -w json"))[0].Status.raftIndex;
    const doctor = async (...more: string[]) => {
      const before = await index();
      const { stdout } = await run("etcdctl", ["doctor", "--interval=10ms", "-w", "json", ...more], { env });
      return { stdout, entries: (await index()) - before };
    };
    for (const isOn of [false, true]) {
      await using _ = await Member.launch({ dataDir: cluster.at("a"), bin, flags, env: { ETCD_ENABLE_V2: `${isOn}` } });
      const lines = isOn ? ["put k v"] : ["user add root:top", "user grant-role root root", "auth enable"];
      for (const line of lines) await ask(line);
      const { entries } = await doctor();
      const checked = await doctor("--target-version=3.6");
      expect(checked.stdout.includes("v2 API")).toBe(isOn);
      expect(checked.stdout.includes("ETCD_ENABLE_V2")).toBe(isOn);
      expect(checked.entries).toBe(entries);
    }
  },
);

it.skipIf(!BINS["3.5"])("doctor's cure brings back a member that was left out of a rollback", async () => {
  await using cluster = StockCluster.recorded("three-of-3.6");
  const launchNewer = () =>
    BINS["3.6"] ? cluster.launch("c", "3.6") : cluster.launch("c", "ours", "--emulated-version=3.6");
  for (const name of ["a", "b"]) {
    await must("etcdutl", ["migrate", "--data-dir", cluster.at(name), "--target-version=3.5", "--cluster-stopped"]);
    await cluster.launch(name, "3.5");
  }
  await cluster.first.ready();
  const doctor = async () => {
    await (await launchNewer()).ready();
    return (await runInstalled("etcdctl", ["--endpoints", cluster.first.endpoint, "doctor", "--interval=10ms"])).stdout;
  };
  const report = await doctor();
  expect(report).toMatch(/storage\s+version\s+3\.6/);
  await cluster.members.get("c")?.stop();
  const check = async () => expect(await doctor()).not.toMatch(/storage\s+version/);
  await followAdvice(report, { only: /migrate/, check });
});

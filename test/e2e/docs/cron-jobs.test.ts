/** The manual's cron jobs on stock members. cron mails whatever a job prints. */
import fs from "node:fs";
import { expect, it } from "vitest";
import { type Advice, followAdvice } from "../harness/advice.ts";
import { Authority } from "../harness/certificates.ts";
import { codeBlocks } from "../harness/doc-blocks.ts";
import { freePort, Member, must, realBin, temporaryFolder, until } from "../harness/processes.ts";

const NIGHTLY = { page: "docs/operating/nightly-backup.md" };
const MEMBERS = "https://10.0.0.1:2379,https://10.0.0.2:2379,https://10.0.0.3:2379";
/** Runs the command on this machine. */
const SSH = '#!/bin/sh\nexec sh -c "$2"\n';

it.skipIf(!realBin)("the nightly job and the check of its age print only failures and warnings", async () => {
  using folder = temporaryFolder("nightly");
  const cwd = folder.path;
  await using member = await Member.start({ bin: realBin!, dataDir: `${cwd}/data` });
  const options = { cwd, env: { HOME: cwd, XDG_CONFIG_HOME: `${cwd}/.config`, PATH: cwd } };
  const job = (only: RegExp, code: number) => followAdvice(NIGHTLY, { ...options, only, exitCodes: [code] });
  const values = { "--from kubeadm": "", [MEMBERS]: member.endpoint };
  await followAdvice(NIGHTLY, { ...options, only: /context add/, values });

  fs.writeFileSync(`${cwd}/ssh`, "#!/bin/sh\necho no route to host >&2; exit 255\n", { mode: 0o755 });
  expect(await job(/ssh/, 255)).toContain("no route to host");
  expect(await job(/find/, 1)).toContain("No etcd snapshot");

  fs.writeFileSync(`${cwd}/ssh`, SSH);
  expect(await job(/ssh/, 0)).toMatch(/^Warning: the snapshot has no keys.*\n$/);
  await must("etcdctl", [`--endpoints=${member.endpoint}`, "put", "k", "v"]);
  expect(await job(/ssh|find/, 0)).toBe("");

  const saved = fs.readdirSync(cwd).find((name) => /^etcd-\w+\.gz$/.test(name));
  const yesterday = new Date(Date.now() - 25 * 3_600_000);
  fs.utimesSync(`${cwd}/${saved}`, yesterday, yesterday);
  expect(await job(/find/, 1)).toContain("No etcd snapshot");
});

const DEFRAGMENT = { page: "docs/operating/defragment.md" };
const [LOCKED_JOB = ""] = codeBlocks("docs/operating/locks.md", "sh");
const JOBS: readonly (readonly [Advice, RegExp])[] = [
  [DEFRAGMENT, /^0 .*--cluster/],
  [DEFRAGMENT, /^0 .* lock /],
  [NIGHTLY, /ssh/],
  [[LOCKED_JOB.replaceAll("etcdctl ", "etcdctl-ts --context local ")], /lock/],
];

it
  .skipIf(!realBin)
  .for([
    "its member is down",
    "its certificate has expired",
    "the quorum is lost",
    "its member has restarted without a quorum",
  ] as const)("each cron line fails if %s", async (fault) => {
  using folder = temporaryFolder("cron");
  const cwd = folder.path;
  const env = { HOME: cwd, XDG_CONFIG_HOME: `${cwd}/.config`, PATH: cwd };
  fs.writeFileSync(`${cwd}/ssh`, SSH, { mode: 0o755 });
  const authority = await Authority.create(cwd);
  const [server, client] = [await authority.issue("server", "server"), await authority.issue("client", "client")];
  const url = `https://127.0.0.1:${await freePort()}`;
  const connection = [
    `--endpoints=${url}`,
    `--cacert=${authority.caFile}`,
    `--cert=${client.certFile}`,
    `--key=${client.keyFile}`,
  ];
  // The nightly job lists several endpoints.
  const contexts = { maintenance: url, local: url, k8s: `${url},${url}` };
  for (const [name, endpoints] of Object.entries(contexts)) {
    const words = ["context", "add", name, `--endpoints=${endpoints}`, ...connection.slice(1)];
    await must("etcdctl", words, { env: { XDG_CONFIG_HOME: env.XDG_CONFIG_HOME } });
  }
  const flags = [
    ...[`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`, "--client-cert-auth"],
    ...[`--cert-file=${server.certFile}`, `--key-file=${server.keyFile}`, `--trusted-ca-file=${authority.caFile}`],
  ];
  const launch = () => Member.launch({ bin: realBin!, dataDir: `${cwd}/data`, flags });
  await using member = await launch();
  await until("the member serves", () => must("etcdctl", [...connection, "put", "k", "v"]));

  if (fault === "its certificate has expired") {
    await authority.issue("client", "client", { notBefore: new Date("2020-01-01"), notAfter: new Date("2021-01-01") });
  }
  if (fault.includes("quorum")) {
    // The second voter never starts.
    await must("etcdctl", [...connection, "member", "add", "b", `--peer-urls=http://127.0.0.1:${await freePort()}`]);
    await until("the leader has stepped down", () => member.log.includes("lost leader"));
  }
  if (fault.startsWith("its member")) await member.kill();
  await using restarted = fault.includes("restarted") ? await launch() : undefined;
  if (restarted) await until("the port is open", () => restarted.log.includes("now serving peer/client/metrics"));

  const values = {
    "--command-timeout 1m": "--command-timeout 2s",
    "snapshot save": "snapshot save --command-timeout 2s",
  };
  const outputs = await Promise.all(
    JOBS.map(([job, only]) => followAdvice(job, { cwd, env, only, values, exitCodes: [1] })),
  );
  for (const output of outputs) expect(output).toContain("Error: ");
  expect(fs.readdirSync(cwd).filter((name) => name.startsWith("etcd-"))).toEqual([]);
});

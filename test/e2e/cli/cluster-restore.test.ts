/** The guards of `etcdctl cluster restore`, with stand-ins for ssh, systemd and the containers. */
import { spawn } from "node:child_process";
import { createCipheriv } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { type Ended, ourBin, type RunOptions, runFile, until } from "../harness/processes.ts";
import { StandInHosts } from "../harness/stand-in-hosts.ts";
import { staticPod } from "../harness/static-pod.ts";
import { hasScript, Terminal } from "../harness/terminal.ts";

const SECRET = "/registry/secrets/default/token";
const secretOf = (name: string): Buffer => Buffer.from(name.padEnd(32));

function encrypted(keyName: string): Buffer {
  const nonce = Buffer.alloc(16, 1);
  const cipher = createCipheriv("aes-256-cbc", secretOf(keyName), nonce);
  return Buffer.concat([Buffer.from(`k8s:enc:aescbc:v1:${keyName}:`), nonce, cipher.update("k8s\0"), cipher.final()]);
}

function encryptionConfig(...names: readonly string[]): string {
  const keys = names.map((name) => ({ name, secret: secretOf(name).toString("base64") }));
  const resources = [{ resources: ["secrets"], providers: [{ aescbc: { keys } }] }];
  return JSON.stringify({ kind: "EncryptionConfiguration", resources });
}

/** Registers the hooks of a cluster whose key `color` is `saved` in the snapshot, and `later` before each test. */
function useHosts(count: number) {
  let hosts: StandInHosts;
  const etcdctl = (args: readonly string[], stdin: string | Buffer = ""): Promise<string> =>
    until(`etcdctl ${args[0]} succeeds`, async () => {
      const { code, stdout } = await hosts.etcdctl(args, { stdin });
      return code === 0 && (stdout.trim() || "nothing");
    });

  beforeAll(async () => {
    hosts = await StandInHosts.start(count);
    const client = await hosts.cluster.client;
    await client.put("color", "saved");
    await client.put(SECRET, encrypted("january"));
    for (const { name } of hosts.cluster.slots) await client.put(`/service/shop/members/${name}`, '{"conn_url":""}');
    await etcdctl(["snapshot", "save", "s.db"]);
  });
  beforeEach(async () => {
    await hosts.reset();
    await etcdctl(["put", "color", "later"]);
  });
  afterAll(() => hosts?.[Symbol.asyncDispose]());

  const restore = (flags: readonly string[] = [], options?: RunOptions): Promise<Ended> =>
    hosts.etcdctl(["cluster", "restore", "s.db", ...hosts.operands(), ...flags], options);
  const leftovers = (): string[] =>
    hosts.cluster.slots
      .flatMap(({ name }) => [`${name}/work`, `${name}/tools`])
      .filter((name) => fs.existsSync(hosts.path(name)));
  return {
    restore,
    leftovers,
    hosts: () => hosts,
    color: () => etcdctl(["get", "color", "--print-value-only"]),
    put: (key: string, value: string) => etcdctl(["put", key, value]),
    expectRefusal({ code, stderr }: Ended, error: RegExp): void {
      expect(stderr).toMatch(error);
      expect(stderr).toMatch(/No member was stopped or restored.\n$/);
      expect([code, hosts.events(), leftovers()]).toEqual([1, [], []]);
    },
  };
}

describe.runIf(process.platform === "linux")("cluster restore of one member", () => {
  const { hosts, restore, leftovers, color, put, expectRefusal } = useHosts(1);

  it("copies nothing to a disk that the copy would fill", async () => {
    hosts().write("m1/free-kb", "100000");
    const result = await restore();
    expectRefusal(result, /has 102 MB free/);
    expect(result.stdout).toBe("");
  });

  it("stops nothing, and leaves no copy, after Ctrl-C at the question", async () => {
    const line = `exec 3<>${hosts().path("silent")}; exec etcdctl-ts cluster restore s.db ${hosts().operands().join(" ")} <&3`;
    const options = { env: hosts().env, cwd: hosts().cluster.folder.path, interruptAt: /Continue\?.* \[y.N\] $/ };
    const { code, stderr } = await runFile("sh", ["-c", `mkfifo ${hosts().path("silent")}; ${line}`], options);
    expect([code, hosts().events(), leftovers()], stderr).toEqual([130, [], []]);
  });

  it.runIf(hasScript)("ends after Ctrl-C at the prompt for etcd's password", async () => {
    const snapshot = path.join(hosts().cluster.folder.path, "s.db");
    const words = [`${ourBin}/etcdctl`, "--user=root", "cluster", "restore", snapshot, ...hosts().operands()];
    const screen = new Terminal(words, hosts().env);
    try {
      await screen.answer("Password: ", "\x03");
      await screen.waitFor("No member was stopped or restored.");
    } catch (error) {
      await screen.hangUp();
      throw error;
    }
    expect([await screen.end(), hosts().events(), leftovers()]).toEqual([130, [], []]);
  });

  it("only describes the hosts in a dry run, even with --yes", async () => {
    const { code, stdout } = await restore(["--dry-run", "--yes", "-w", "json"]);
    expect([code, hosts().events(), leftovers()]).toEqual([0, [], []]);
    expect(JSON.parse(stdout)).toMatchObject({
      dryRun: true,
      hosts: [{ host: "m1", member: "m1", stateBefore: "old" }],
    });
    expect(await restore(["--yes", "--", "--dry-run"])).toMatchObject({ code: 128 });
  });

  it("refuses its own copy as the snapshot, because it would delete that", async () => {
    const snapshot = hosts().path("m1/work/snapshot");
    fs.cpSync(path.join(hosts().cluster.folder.path, "s.db"), snapshot);
    const { code, stderr } = await hosts().etcdctl(["cluster", "restore", snapshot, ...hosts().operands()]);
    expect([code, stderr]).toEqual([1, expect.stringContaining("copy that file elsewhere first")]);
    expect(fs.readdirSync(hosts().path("m1/work"))).toEqual(["snapshot"]);
  });

  it("advises writing a directory's snapshot to a file that does not exist yet", async () => {
    const { path: folder } = hosts().cluster.folder;
    for (const name of ["backup.db", "restore.db"]) fs.writeFileSync(path.join(folder, name), "");
    const { stderr } = await hosts().etcdctl(["cluster", "restore", "hosts", ...hosts().operands()]);
    expect(stderr).toContain(" snapshot save restore-2.db --from hosts\n");
  });

  it("does not take a backup job that names the data directory for the unit of a stopped etcd", async () => {
    const { dataDir, member } = hosts().cluster.slots[0]!;
    await member!.stop();
    hosts().write("m1/etcd.start", "ExecStart={ path=/bin/sh ; argv[]=/bin/sh /opt/start-etcd ; }\n");
    hosts().write("m1/etcd-nightly.unit", "inactive\n");
    hosts().write("m1/etcd-nightly.show", `Type=oneshot\nEnvironment=ETCD_DATA_DIR=${dataDir}\n`);
    const { stdout, stderr } = await restore(["--dry-run", "-w=json"]);
    expect(stdout, stderr).toContain('"unit":"etcd"');
  });

  it("refuses a unit of --stop that no host has, and keeps its name text", async () => {
    const name = "a'; touch made; echo '$(touch made)\\\n!";
    expectRefusal(await restore([`--stop=${name}`]), /no host has the unit a'; touch made; echo '\$\(touch made\)\\/);
    expect(fs.existsSync(path.join(hosts().cluster.folder.path, "made"))).toBe(false);
  });

  it("restores nothing while etcd has its database open", async () => {
    hosts().write("m1/other.unit", "active\n");
    const { code, stdout, stderr } = await restore(["--unit", "other"]);
    expect(stderr).toMatch(/is not etcd's.*No member was restored/s);
    expect([code, stdout.includes("Restored"), hosts().events(), leftovers()]).toEqual([
      1,
      false,
      ["m1 stop other"],
      [],
    ]);
    expect(fs.readFileSync(hosts().path("m1/other.unit"), "utf8")).toBe("active\n");
  });

  it("starts the member again after Ctrl-C during its stop, and is called off after a kill there", async () => {
    const interrupted = await restore(["-w=json"], { interruptAt: /Stopping etcd/ });
    expect([interrupted.code, hosts().events(), leftovers(), await color()], interrupted.stderr).toEqual([
      130,
      ["m1 stop etcd", "m1 start etcd"],
      [],
      "later",
    ]);

    hosts().write("m1/lost", '"oldIds"|"name":"discard"');
    await restore();
    fs.rmSync(hosts().path("m1/lost"));
    const { stdout } = await hosts().etcdctl(["cluster", "doctor", "-w=json", ...hosts().operands()]);
    const [finish, callOff] = JSON.parse(stdout).next.commands;
    expect(finish).toContain(`cluster restore ${hosts().cluster.folder.path}/s.db `);
    const unblocked = await hosts().etcdctl(callOff.split(" ").slice(1), { stdin: "y\n" });
    expect([unblocked.code, leftovers(), await color()], unblocked.stderr).toEqual([0, [], "later"]);
    const { dataDir } = hosts().cluster.slots[0]!;
    expect(fs.globSync([hosts().path("m1/etc-systemd/*"), `${dataDir}/member.restoring`])).toEqual([]);
  });

  it("keeps no plan after a failed check, and prints the command that repeats only the check", async () => {
    hosts().write("m1/no-etcdctl", "doctor");
    const { code, stderr } = await restore(["--cacert", "missing.crt"]);
    expect(stderr).toMatch(/would restore the cluster again.*\n {2}etcdctl-ts .* doctor --restored [0-9a-f]+:\d+\n$/s);
    expect([code, leftovers(), await color()]).toEqual([1, [], "saved"]);
  });

  it("goes on with a kept plan only until etcd has run on its result, and starts the units that an earlier run stopped", async () => {
    hosts().write("m1/etcd.show", "RequiredBy=flannel.service\nWantedBy=multi-user.target api.service\n");
    for (const name of ["flannel", "api"]) hosts().write(`m1/${name}.unit`, "active\n");
    hosts().write("m1/failing", "^start");
    const failed = await restore();
    expect(failed.stdout).toContain("Stopped with etcd, and started again: flannel, api\n");
    expect(failed.stderr).toContain("The restore is not finished");
    expect(hosts().events()).toEqual(["m1 stop flannel", "m1 stop api", "m1 stop etcd"]);
    fs.rmSync(hosts().path("m1/failing"));
    expect((await restore(["--dry-run"])).stdout).toContain("resumes the unfinished restore");

    await hosts().cluster.restart(hosts().cluster.slots[0]!);
    await put("color", "after the reboot");
    const anew = await restore();
    expect(anew.stdout).toMatch(/is complete, so this is a new one.*The cluster is restored.*\n$/s);
    expect([anew.code, await color(), leftovers()]).toEqual([0, "saved", []]);
    for (const name of ["flannel", "api"])
      expect(fs.readFileSync(hosts().path(`m1/${name}.unit`), "utf8")).toBe("active\n");
  });

  it("brings the tools along with their module for the database of an etcd-ts member", async () => {
    hosts().write("m1/failing", "__resident");
    const { code, stdout, stderr } = await restore();
    expect(stdout).toMatch(/^Copying the tools.*\n *\d+ +\d+ {2}the old data on m1\n/s);
    expect([code, await color(), leftovers()], stderr).toEqual([0, "saved", []]);
  });

  it("only warns if it cannot forget its plan, and does not take --yes for a second restore", async () => {
    hosts().write("m1/lost", "rm -f [^ ]*recovery-");
    const first = await restore(["--yes"]);
    expect([first.code, first.stderr]).toEqual([0, expect.stringContaining("may be left on m1")]);
    await put("color", "acknowledged");

    hosts().write("events", "");
    const { code, stderr } = await restore(["--yes"]);
    expect(stderr).toMatch(/is complete, and a new one would discard.*without --yes/s);
    expect([code, hosts().events(), await color()]).toEqual([1, [], "acknowledged"]);
    const words = /^ {2}etcdctl (.* doctor .*)$/m.exec(stderr)![1]!.split(" ");
    const check = await hosts().etcdctl([...words, "--interval=10ms", "-w=json"]);
    expect(JSON.parse(check.stdout).restoreVerdict).toBe("restored");
  });

  it("refuses a second run without touching the first one's copy, and takes the lock of a killed run", async () => {
    const words = ["cluster", "restore", "s.db", ...hosts().operands()];
    const first = spawn("etcdctl-ts", words, { env: hosts().env, cwd: hosts().cluster.folder.path });
    try {
      let asked = "";
      first.stderr.on("data", (piece) => {
        asked += piece;
      });
      await until("the first run asks", async () => asked.includes("Continue?"));
      const others = [restore(["--dry-run"]), hosts().etcdctl(["cluster", "defrag", ...hosts().operands()])];
      for (const { code, stderr } of await Promise.all(others))
        expect([code, stderr]).toEqual([1, expect.stringContaining("another cluster command is running on m1")]);
      expect(fs.readdirSync(hosts().path("m1/work"))).toEqual(["snapshot"]);
    } finally {
      first.kill("SIGKILL");
    }
    expect(await restore(["--dry-run"])).toMatchObject({ code: 0 });
  });

  it("checks the Secrets for an API server beside the unit etcd, if it uses this cluster", async () => {
    const useServers = (servers: string): void =>
      hosts().write("m1/kube/manifests/kube-apiserver.yaml", staticPod({ "etcd-servers": servers }));
    useServers(`http://${hosts().cluster.slots[0]!.endpoint}`);
    expectRefusal(await restore(), /the API server on m1 has no --encryption-provider-config/);
    useServers("http://127.0.0.1:1");
    expect(await restore(["--dry-run"])).toMatchObject({ code: 0 });
  });

  it("also stops the timer of a job that would start etcd", async () => {
    hosts().write("m1/etcd.show", "RequiredBy=backup.service\n");
    hosts().write("m1/backup.show", "TriggeredBy=backup.timer\n");
    hosts().write("m1/backup.timer.unit", "active\n");
    expect((await restore(["--dry-run"])).stdout).toContain("Stopped with etcd, and started again: backup.timer\n");
  });

  it("checks from the host if this machine cannot, and says before the question if neither can", async () => {
    const words = ["--dry-run", "--cacert=missing.crt"];
    expect((await restore(words)).stdout).toMatch(/The final check runs as root on m1.*\nNo member/);
    hosts().write("m1/no-etcdctl", "view");
    expect((await restore(words)).stdout).toContain("but none answers at those endpoints");
  });

  it("takes the data directory from the settings, and says three times that nothing has checked the Secrets", async () => {
    const { code, stdout, stderr } = await hosts().etcdctl(["cluster", "restore", "s.db", "m1"]);
    expect([code, await color()], stderr).toEqual([0, "saved"]);
    expect(stdout).toMatch(/aescbc:v1:january, and they are not checked.*Stopping.*encrypted Secrets is unknown/s);
    expect(stderr).toMatch(/encrypted Secrets is unknown. .*Continue/);
  });

  describe("under kubeadm", () => {
    const useKeys = (...names: readonly string[]) => {
      hosts().write("m1/kube/keys.yaml", encryptionConfig(...names));
      return hosts().useKubeadm({ "encryption-provider-config": "/etc/kubernetes/keys.yaml" });
    };

    it("refuses a snapshot whose Secrets need a retired key, even with --yes", async () => {
      await useKeys("february");
      expectRefusal(await restore(["--yes"]), /1 Secret with the key aescbc:v1:january, but m1:\S+ lacks that key/);
    });

    it("advises nothing about the Secrets if it cannot read the API server's manifest", async () => {
      await useKeys("february");
      hosts().write("m1/kube/manifests/kube-apiserver.yaml", "spec: [");
      const { code, stdout } = await restore(["--dry-run"]);
      expect([code, stdout]).toEqual([
        0,
        expect.stringMatching(/not checked: on m1, cannot read \S+kube-apiserver.yaml/),
      ]);
    });

    it("restores it with a flag, and prints the commands that delete those Secrets", async () => {
      await useKeys("february");
      const { code, stderr } = await restore(["--allow-unreadable-secrets"]);
      expect([code, await color()]).toEqual([1, "saved"]);

      const line = /^ {2}(.* del .*)$/m.exec(stderr)![1]!.replaceAll("/etc/kubernetes", hosts().path("m1/kube"));
      const env = { PATH: hosts().env["PATH"]! };
      expect(await runFile("sh", ["-c", line], { env })).toMatchObject({ code: 0, stdout: "1\n" });
    });

    it("refuses an expired certificate, and prints the command that renews it", async () => {
      const authority = await useKeys("january");
      const { certFile } = await authority.issue("old", "old", { notBefore: new Date(0), notAfter: new Date(1e12) });
      hosts().write("m1/kube/pki/etcd/healthcheck-client.crt", fs.readFileSync(certFile, "utf8"));
      hosts().write("m1/kube/scheduler.conf", `    client-certificate-data: ${fs.readFileSync(certFile, "base64")}\n`);
      expectRefusal(
        await restore(),
        /client.crt expired at 2001.*renew etcd-healthcheck-client\n.*renew scheduler.conf\n/s,
      );
    });

    it("restores nothing if a container of the control plane survives its stop", async () => {
      await useKeys("january");
      hosts().write("m1/kube-apiserver.stubborn", "");
      const { code, stdout, stderr } = await restore();
      expect([code, stdout.includes("Restored")]).toEqual([1, false]);
      expect(stderr).toContain("cannot stop the control plane's containers on m1");
      await hosts().reset();
      expect(await color()).toBe("later");
    });

    it("restores without kubectl, and says that the API server's readiness is unknown", async () => {
      await useKeys("january");
      hosts().write("m1/no-kubectl", "");
      const { code, stdout, stderr } = await restore();
      expect(stdout, stderr).toMatch(/cannot run kubectl there.*Stopping.*API servers on m1 is unknown/s);
      expect([code, await color()]).toEqual([0, "saved"]);
    });

    it("waits for the API server, and gives a new node its role and taint", async () => {
      await useKeys("february", "january");
      hosts().write("m1/unready", "\n\n");
      hosts().write("m1/unmarked", "");
      const { code, stderr } = await restore();
      expect(code, stderr).toBe(0);
      expect(hosts().events().slice(-3)).toEqual([
        "m1 ready",
        "m1 taint node m1 node-role.kubernetes.io/control-plane:NoSchedule",
        "m1 label node m1 node-role.kubernetes.io/control-plane=",
      ]);
    });
  });
});

describe.runIf(process.platform === "linux")("cluster restore without a lost host", () => {
  const { hosts, restore, color } = useHosts(2);

  it("succeeds with the printed command, although the endpoints still list that host", async () => {
    fs.rmSync(hosts().path("m2"), { recursive: true });
    await hosts().cluster.slots[1]!.member!.stop();
    const words = /^ {2}etcdctl (.*)$/m.exec((await restore()).stderr)![1]!.split(" ");
    const { code, stdout, stderr } = await hosts().etcdctl(words);
    expect([code, await color()], stderr).toEqual([0, "saved"]);
    expect(stdout).toContain(`- connection (${hosts().cluster.slots[1]!.endpoint})`);
  });
});

describe.runIf(process.platform === "linux")("cluster restore of two members", () => {
  const { hosts, restore, leftovers, color, expectRefusal } = useHosts(2);
  const first = () => hosts().operands(hosts().cluster.slots.slice(0, 1));

  it("names all hosts on which the tools are missing and cannot run", async () => {
    for (const name of ["m1", "m2"]) hosts().write(`${name}/system`, "Linux s390x\n");
    expectRefusal(await restore(), /missing on m1, m2.*m2 runs Linux s390x.*Install etcd-ts-tools/s);
  });

  it.each([
    ["lost", "m2", /cannot log in to m2/],
    ["reinstalled", "m2/kube", /no \S+etcd.yaml and no member on m2/],
  ])("prints the command for the other nodes if one is %s, and how to join it", async (_, removed, error) => {
    await hosts().useKubeadm();
    fs.rmSync(hosts().path(removed), { recursive: true });
    const result = await hosts().etcdctl(["cluster", "restore", "s.db", ...first(), `m2:${hosts().path("empty")}`]);
    expectRefusal(result, error);
    const { peerUrl } = hosts().cluster.slots[0]!;
    expect(result.stderr).toContain(
      `etcdctl cluster restore s.db ${first().join(" ")} -- --initial-cluster m1=${peerUrl}\n`,
    );
    expect(result.stderr).toContain("kubeadm token create --print-join-command");
  });

  it("keeps the plan, and advises no start, if one member is restored and another still has its database open", async () => {
    hosts().write("m2/lost", '"name":"exchange"');
    expect((await restore()).stderr).toMatch(/connection to m2 is lost.*The restore is not finished/s);
    fs.rmSync(hosts().path("m2/lost"));
    await hosts().cluster.launch(hosts().cluster.slots[1]!);
    for (const name of ["m1", "m2"]) hosts().write(`${name}/other.unit`, "active\n");

    const { code, stderr } = await restore(["--unit", "other"]);
    expect(stderr).toMatch(/still runs on m2.*keeps etcd from starting/s);
    const blocks = fs.globSync(hosts().path("*/etc-systemd/etcd.service.d/*"));
    expect([code, stderr.includes("systemctl start"), blocks.length]).toEqual([1, false, 2]);

    const finished = await restore();
    expect(finished.stdout).toMatch(/m1: .* is restored already/);
    expect([finished.code, await color(), leftovers()]).toEqual([0, "saved", []]);
  });

  it("offers no restore of the others if a host only refuses the login", async () => {
    hosts().write("m2/denied", "");
    const result = await restore();
    expectRefusal(result, /Permission denied/);
    expect(result.stderr).not.toContain("--initial-cluster");
  });

  it("repeats the typed flags in the command for the others, which refuses while the lost voter answers", async () => {
    fs.rmSync(hosts().path("m2"), { recursive: true });
    const { endpoint } = hosts().cluster.slots[0]!;
    const env = { ETCDCTL_ENDPOINTS: "" };
    const { stderr } = await restore([`--endpoints=${endpoint}`, "--user=root:secret", "--dry-run"], { env });
    const words = /^ {2}etcdctl (.*)$/m.exec(stderr)![1]!.split(" ");
    expect(words.slice(0, 3)).toEqual([`--endpoints=${endpoint}`, "--user=root", "cluster"]);

    const printed = () => hosts().etcdctl(words, { env, stdin: "secret\n" });
    expectRefusal(await printed(), /old voters that are still running: m2 at http/);
    await hosts().cluster.slots[1]!.member!.stop();
    expect(await printed()).toMatchObject({ code: 0 });
  });

  it("refuses an empty directory only if the unit names another one", async () => {
    const { dataDir, member } = hosts().cluster.slots[1]!;
    await member!.stop();
    const [empty, file] = [hosts().path("m2/empty"), hosts().path("m2/default")];
    const settings = [
      "ExecStart={ path=/usr/bin/etcd ; argv[]=/usr/bin/etcd $DAEMON_ARGS ; }",
      `Environment=ETCD_NAME=m2 ETCD_DATA_DIR=${dataDir}`,
      `EnvironmentFiles=${file} (ignore_errors=yes)`,
    ];
    hosts().write("m2/etcd.show", `${settings.join("\n")}\n`);
    const words = ["cluster", "restore", "--yes", "s.db", ...first(), `m2=m2:${empty}`];
    expectRefusal(await hosts().etcdctl(words), /etcd on m2 starts on \S+, and not on \S+empty/);

    hosts().write("m2/default", `ETCD_DATA_DIR="${empty}/"\n`);
    const { code, stdout, stderr } = await hosts().etcdctl([...words, "--dry-run"]);
    expect([code, stdout], stderr).toEqual([0, expect.stringContaining("HAS NO MEMBER")]);
  });

  it("refuses --yes while Patroni on another host keeps its key alive", async () => {
    const lease = (await hosts().etcdctl(["lease", "grant", "300"])).stdout.split(" ")[1]!;
    await hosts().etcdctl(["put", "/postgresql-common/shop/members/db1", '{"conn_url":""}', `--lease=${lease}`]);
    const result = await restore(["--yes"]);
    await hosts().etcdctl(["lease", "revoke", lease]);
    expectRefusal(result, /Patroni still runs on other hosts: db1 \(shop\)\n/);
  });

  function runPatroni(name: string, { timeline, store = "etcd3" }: { timeline: number; store?: string }): void {
    const [directory, config] = [hosts().path(`${name}/pg`), hosts().path(`${name}/patroni.yml`)];
    const postgresql = { data_dir: directory, bin_dir: directory };
    hosts().write(
      `${name}/patroni.yml`,
      JSON.stringify({ scope: "shop", name, [store]: { hosts: "balancer:2379" }, postgresql }),
    );
    hosts().write(`${name}/patroni@17-main.unit`, "active\n");
    hosts().write(`${name}/patroni@17-main.show`, `ExecStart={ argv[]=/usr/bin/patroni ${config} ; }\n`);
    const lines = ["Latest checkpoint location: 0/A0", `Latest checkpoint's TimeLineID: ${timeline}`];
    hosts().write(`${name}/pg/pg_controldata`, `#!/bin/sh\necho "${lines.join("\n")}"\n`);
  }

  it("stops Patroni without a flag, replicas first, and names the last primary", async () => {
    runPatroni("m1", { timeline: 9 });
    runPatroni("m2", { timeline: 10 });
    hosts().write("m1/pg/standby.signal", "");
    const { code, stdout, stderr } = await restore();
    expect(code, stderr).toBe(0);
    expect(hosts().events().slice(0, 2)).toEqual(["m1 stop patroni@17-main", "m2 stop patroni@17-main"]);
    expect(stdout).toMatch(/last primary's data.*\n {2}on m2: systemctl start patroni@17-main\n.*\n {2}on m1: /);
    expect(fs.readFileSync(hosts().path("m2/patroni@17-main.unit"), "utf8")).toBe("inactive\n");
  });

  it("asks about Patroni's members on other hosts, and leaves alone one that uses another store", async () => {
    runPatroni("m1", { timeline: 1, store: "consul" });
    const result = await restore([], { stdin: "" });
    expect(result.stdout).toContain("patroni@17-main keeps running");
    expectRefusal(result, /Is Patroni stopped on m2\? Continue\?/);
  });
});

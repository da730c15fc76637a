/** `etcdctl cluster`, through a real sshd, on three stock members with TLS. */
import fs from "node:fs";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { indentedScript } from "../harness/advice.ts";
import { EACH_LIBATOMIC } from "../harness/machines.ts";
import { realBin, runFile, until } from "../harness/processes.ts";
import { hasSshHosts, type SshHosts, SUDO_PASSWORD, startSshHosts } from "../harness/ssh-hosts.ts";
import { staticPod } from "../harness/static-pod.ts";

const RESTORE = "etcdctl-ts cluster restore";
const PAGE = "docs/operating/restore-cluster.md";
const ALL = "10.0.0.1 10.0.0.2 10.0.0.3";
const TWO = "a=https://10.0.0.1:2380,b=https://10.0.0.2:2380";

describe.skipIf(!hasSshHosts)("etcdctl cluster over SSH", () => {
  let site: SshHosts;
  const sh = (line: string, stdin = "") =>
    runFile("env", [...site.enter, "bash", "-c", line], { env: site.env, cwd: site.folder, stdin });
  const etcdctl = (words: string): Promise<string> =>
    until(`etcdctl ${words} succeeds`, async () => {
      const { code, stdout } = await sh(`${realBin}/etcdctl ${words}`);
      return code === 0 && stdout.trim();
    });
  const on = (name: string, command: string) => site.hosts.find((host) => host.name === name)!.sh(command);
  const everywhere = (command: string) => Promise.all(site.hosts.map((host) => host.sh(command)));
  const restore = (words: string, answers = "y\n") => sh(`${RESTORE} ${words}`, answers);
  const colors = () =>
    Promise.all(
      site.hosts.map(({ address }) =>
        until("a member answers", async () => {
          const line = `ETCDCTL_ENDPOINTS=https://${address}:2379 ${realBin}/etcdctl get color --print-value-only`;
          return (await sh(line)).stdout.trim() || undefined;
        }),
      ),
    );
  const keptCounts = async () => (await everywhere("find /var/lib -name 'member.replaced-*' | wc -l")).map(Number);

  const leftovers = async () => (await everywhere("find /var/lib -path '/var/lib/etcd-*'")).join("");

  async function expectRestored({ code, stdout, stderr }: Awaited<ReturnType<typeof sh>>) {
    expect([code, stdout], stderr).toEqual([0, expect.stringMatching(/The cluster is restored.*\n$/)]);
    expect(await leftovers()).toBe("");
  }

  const EXCHANGE = '"name":"exchange"';

  /** The hosts take each step together, so only a connection that is lost before a step leaves one behind. */
  async function cutBefore(pattern: string, words: string, answers: string) {
    fs.writeFileSync(`${site.folder}/refuse`, pattern);
    expect((await restore(words, answers)).stderr).toContain("The restore is not finished");
    fs.rmSync(`${site.folder}/refuse`);
  }

  /** Writes after the snapshot, and forgets the earlier tests' events and old data. */
  async function begin() {
    await etcdctl("put color later");
    await everywhere("find /var/lib -name 'member.replaced-*' -prune -exec rm -r {} +");
    fs.writeFileSync(`${site.folder}/events`, "");
  }

  beforeAll(async () => {
    site = await startSshHosts();
    await etcdctl("put color saved");
    const [, lease] = (await etcdctl("lease grant 300")).split(" ");
    await etcdctl(`put /service/shop/leader a --lease=${lease}`);
    await sh("ETCDCTL_ENDPOINTS=https://10.0.0.2:2379 etcdctl-ts snapshot save --compress backup.db.gz");
    await etcdctl(`lease revoke ${lease}`);
  });
  afterAll(() => site?.[Symbol.dispose]());

  it("stops nothing if a host, a unit, the snapshot or the operator is not ready", async () => {
    await begin();
    const whole = fs.readFileSync(`${site.folder}/backup.db.gz`);
    fs.writeFileSync(`${site.folder}/cut.db.gz`, whole.subarray(0, whole.length - 20));
    const usual = "backup.db.gz /var/lib/etcd";
    const refusals = [
      [
        `${usual} 10.0.0.1 10.0.0.2 10.0.0.4`,
        /cannot log in to 10.0.0.4.*--initial-cluster a=\S+,b=\S+\n.*your endpoints/s,
      ],
      [`--unit etcd-member ${usual} ${ALL}`, /has no unit etcd-member/],
      [`--stop patrony ${usual} ${ALL}`, /no host has the unit patrony/],
      [`cut.db.gz /var/lib/etcd ${ALL}`, /the dry run has failed on 10.0.0.1.* salvage cut.db.gz /s],
      [`${usual} 10.0.0.1 10.0.0.2`, /the plan has the members a b c, but the hosts have a b\n/],
      [`${usual} ${ALL} -- --initial-cluster ${TWO}`, /failed on 10.0.0.3.*members a b\..*one host for each member/s],
      [`${usual} 10.0.0.1 10.0.0.2 operator1@10.0.0.2`, /but the hosts have a b b\n/],
    ] as const;
    for (const [words, error] of refusals)
      expect(await restore(words)).toMatchObject({ code: 1, stderr: expect.stringMatching(error) });

    const careful = await restore(`${usual} careful@10.0.0.1`, "wrong\n");
    expect(careful.stderr).toContain("sudo has refused on careful@10.0.0.1");

    await on("b", "touch /run/etcd.disabled");
    const declined = await restore(`${usual} ${ALL}`, "\n");
    expect(declined).toMatchObject({ code: 1, stdout: expect.stringMatching(/member b .*\n.*etcd is not enabled/) });
    expect(site.events()).toEqual([]);
    expect(await leftovers()).toBe("");
    expect(await colors()).toEqual(["later", "later", "later"]);
  });

  it("stops no unit that does not run etcd", async () => {
    await begin();
    await everywhere("echo inactive >/run/other.unit");
    const { code, stderr } = await restore(`--unit other backup.db.gz /var/lib/etcd ${ALL}`);
    expect([code, stderr, site.events()]).toEqual([1, expect.stringContaining("runs outside the unit other"), []]);
  });

  it("restarts each member with a new setting, and replaces one, while a client writes", async () => {
    await begin();
    const asOperator = (words: string) => sh(`unset \${!ETCDCTL_@}; etcdctl-ts cluster ${words}`, "y\n");
    const put = `${realBin}/etcdctl --command-timeout=2s put load/$i x`;
    const writing = sh(
      `for ((i = 0; i < 2000; i++)); do [ ! -e enough ] || exit 0; ${put} >/dev/null && echo load/$i; done`,
    );

    const hosts = ALL.replaceAll("10.", "operator1@10.");
    const restarted = await asOperator(
      `restart --pause 0s --run 'echo ETCD_SNAPSHOT_COUNT=77 >>/run/etcd.env' ${hosts}`,
    );
    expect(restarted.stdout.match(/snapshot-count: not set -> 77\n/g), restarted.stderr).toHaveLength(3);
    const order = site.events().map((event) => event[0]);
    expect(order.join("")).toMatch(/^(.)\1(.)\2(.)\3$/);

    const settings = await on("c", "systemctl stop etcd; rm -r /var/lib/etcd/member; cat /run/etcd.env");
    const joined = await asOperator("join operator1@10.0.0.3");
    fs.writeFileSync(`${site.folder}/enough`, "");
    expect([joined.code, await on("c", "cat /run/etcd.env"), await leftovers()], joined.stderr).toEqual([
      0,
      settings,
      "",
    ]);

    const acknowledged = (await writing).stdout.trim().split("\n");
    const served = await sh(
      `ETCDCTL_ENDPOINTS=https://10.0.0.3:2379 ${realBin}/etcdctl get load/ --prefix --keys-only`,
    );
    expect(served.stdout.split("\n")).toEqual(expect.arrayContaining(acknowledged));
    expect((await etcdctl("member list")).match(/false$/gm)).toHaveLength(3);
  });

  it("restores a cluster without a quorum, one of whose disks is new, with the manual's commands", async () => {
    await begin();
    await on("a", "systemctl stop etcd; rm -r /var/lib/etcd; mkdir /var/lib/etcd");
    await on("b", "systemctl stop etcd");
    const result = await sh(indentedScript(PAGE, /cluster restore/), "y\n");
    expect(result.stdout).toMatch(/10.0.0.1: member a in \/var\/lib\/etcd HAS NO MEMBER/);
    expect(indentedScript(PAGE, /Continue\?/)).toContain(result.stderr.trim());
    await expectRestored(result);
    expect(await colors()).toEqual(["saved", "saved", "saved"]);

    expect(result.stdout).toContain("Restored 10.0.0.1, without 1 key");
    expect(await etcdctl("get --prefix '' --keys-only")).toBe("color");
  });

  it("checks at the members' client URLs if no endpoints are set, even if all disks are new", async () => {
    await begin();
    const line = `unset ETCDCTL_ENDPOINTS; ${RESTORE} --yes backup.db.gz /var/lib/etcd ${ALL}`;
    expect((await sh(`${line} --dry-run`)).stdout).toContain("Its endpoints: https://10.0.0.1:2379,https://10.0.0.2");
    await everywhere("systemctl stop etcd; rm -r /var/lib/etcd");
    await expectRestored(await sh(line));
    expect(await colors()).toEqual(["saved", "saved", "saved"]);
  });

  it("brings the tools to hosts that lack them, Node and libatomic, and removes them", async () => {
    await begin();
    await on("b", "mv /usr/local/bin/etcdutl-ts /run");
    await on("c", `mkdir /run/away; mv /usr/local/bin/* /run/away; ${EACH_LIBATOMIC} mount --bind /dev/null`);
    const result = await restore(
      `backup.db.gz /var/lib/etcd 10.0.0.1 10.0.0.2 careful@10.0.0.3`,
      `${SUDO_PASSWORD}\ny\n`,
    );
    await on("b", "mv /run/etcdutl-ts /usr/local/bin");
    await on("c", `mv /run/away/* /usr/local/bin; ${EACH_LIBATOMIC} umount`);
    expect(result.stdout.match(/^Copying the tools/gm)).toHaveLength(2);
    await expectRestored(result);
    expect(await colors()).toEqual(["saved", "saved", "saved"]);
  });

  it("defragments one stopped member at a time, with the manual's command", async () => {
    await begin();
    await sh(`for i in 1 2 3; do head -c 1000000 /dev/zero | tr '\\0' v | ${realBin}/etcdctl put large; done`);
    await etcdctl("del large");
    const { header } = JSON.parse(await etcdctl("put color kept -w json"));
    await etcdctl(`compaction --physical ${header.revision}`);
    const sizes = async (): Promise<number[]> =>
      [...(await etcdctl("endpoint status -w json")).matchAll(/"dbSize":(\d+)/g)].map(([, bytes]) => Number(bytes));
    expect((await sizes()).filter((bytes) => bytes > 3e6)).toHaveLength(3);

    const line = indentedScript("docs/operating/defragment.md", /cluster defrag/).trim();
    const { code, stderr } = await sh(`${line} --pause 0s`, "y\n");
    expect(code, stderr).toBe(0);
    const order = site
      .events()
      .filter((event) => event.includes("stop"))
      .map((event) => event[0]);
    expect(order.toSorted()).toEqual(["a", "b", "c"]);
    expect(site.events()).toEqual(order.flatMap((name) => [`${name} stop etcd`, `${name} start etcd`]));
    expect((await sizes()).filter((bytes) => bytes < 1e6)).toHaveLength(3);
    expect(await colors()).toEqual(["kept", "kept", "kept"]);
  });

  it("frees the hosts of a run that has fallen silent, which then stops nothing", async () => {
    await begin();
    const defrag = `etcdctl-ts cluster defrag /var/lib/etcd ${ALL}`;
    await sh(`mkfifo answer; (${defrag} <>answer & echo $! >pid; wait $!; echo "exit $?") &>first.log &`);
    const log = (): string => fs.readFileSync(`${site.folder}/first.log`, "utf8");
    await until("the first run asks", async () => log().includes("Continue?"));
    expect((await sh(`${defrag} --dry-run`)).stderr).toContain("another cluster command is running on 10.0.0.1");

    await sh("kill -STOP $(cat pid)");
    await everywhere("flock -w 45 /run/etcd-ts-cluster.lock true").finally(() =>
      sh("kill -CONT $(cat pid); echo y >answer"),
    );
    await until("the first run ends", async () => log().includes("exit "));
    expect([log(), site.events()]).toEqual([expect.stringMatching(/this run's lock.*exit 1/s), []]);
  });

  it("goes on with its plan after a cut at each step, and never starts an old member", async () => {
    await begin();
    for (const name of "ab") await on(name, "echo active >/run/patroni.unit");
    const words = `--stop patroni backup.db.gz /var/lib/etcd 10.0.0.1 operator1@10.0.0.2 careful@10.0.0.3`;
    const answers = `${SUDO_PASSWORD}\ny\n`;
    const cutAfter = async (pattern: string) => {
      fs.writeFileSync(`${site.folder}/cut`, pattern);
      const { code, stderr } = await restore(words, answers);
      expect([code === 0, fs.existsSync(`${site.folder}/cut`)], stderr).toEqual([false, false]);
    };

    for (const step of ["2 .*__receive", "--print-commands", "1 .*sync .*recovery", '3 .*"build"'])
      await cutAfter(step);
    expect([site.events(), await leftovers(), await everywhere("ls /var/lib/etcd")]).toEqual([
      [],
      "",
      Array(3).fill("member\n"),
    ]);
    await cutAfter("1 .*stop -- patroni");
    await cutAfter("2 .*stop -- etcd");
    expect([await colors(), await leftovers()]).toEqual([["later", "later", "later"], ""]);

    for (const name of "ab") await on(name, "systemctl start patroni");
    fs.writeFileSync(`${site.folder}/events`, "");
    await cutBefore(`0[.][23] .*${EXCHANGE}`, words, answers);
    expect(site.events().slice(0, 2).sort()).toEqual(["a stop patroni", "b stop patroni"]);
    expect(site.events().slice(2).sort()).toEqual(["a stop etcd", "b stop etcd", "c stop etcd"]);
    expect(await keptCounts()).toEqual([1, 0, 0]);

    // After a reboot of all hosts, the old majority serves again.
    await everywhere("systemctl start etcd");
    fs.writeFileSync(`${site.folder}/events`, "");
    await cutBefore(`0[.]3 .*${EXCHANGE}`, words, answers);
    await cutAfter(`0[.]3 .*${EXCHANGE}`);
    expect(site.events().sort()).toEqual(["b stop etcd", "c stop etcd"]);
    await cutBefore("0[.]3 .*start --no-block", words, answers);
    await etcdctl("put color newest");

    const declined = await restore(words, `${SUDO_PASSWORD}\nn\n`);
    expect(declined.stdout).toMatch(/unfinished restore of \d{4}-\S+, and /);
    expect(declined.stderr).toMatch(/An earlier job is unfinished.*\n$/);
    await expectRestored(await restore(words, answers));
    expect(site.events().slice(2)).toEqual(["b start etcd", "c start etcd"]);
    expect(await colors()).toEqual(["newest", "newest", "newest"]);
    expect(await keptCounts()).toEqual([1, 1, 1]);
    expect(await on("a", "cat /run/patroni.unit")).toBe("inactive\n");
  });

  it("restores anew if a reboot has completed an interrupted restore, even if a member is down again", async () => {
    await begin();
    fs.writeFileSync(`${site.folder}/cut`, `0[.]3 .*${EXCHANGE}`);
    expect((await restore(`backup.db.gz /var/lib/etcd ${ALL}`)).stderr).toContain("The restore is not finished");
    await everywhere("systemctl start etcd");
    await etcdctl("put color later");
    await colors();
    await on("c", "systemctl stop etcd");

    const result = await restore(`backup.db.gz /var/lib/etcd ${ALL}`);
    expect(result.stdout).toMatch(/is complete, so this is a new one.*\n.*\n.* doctor --restored \S+\n/);
    await expectRestored(result);
    expect(await colors()).toEqual(["saved", "saved", "saved"]);
  });

  describe("on kubeadm's nodes, which also have an unused unit etcd", () => {
    const CONTAINERS = ["kube-apiserver", "kube-controller-manager", "kube-scheduler", "etcd"];
    /** The operator has sudo, but no endpoints and no certificates. */
    const asOperator = (words: string) => sh(`unset \${!ETCDCTL_@}; ${words}`, "y\n");
    const command = () => indentedScript("docs/operating/restore-kubernetes.md", /cluster restore/);

    beforeAll(() =>
      everywhere(`mkdir -p /etc/kubernetes/manifests /etc/kubernetes/pki/etcd && cd /etc/kubernetes
        url=$(sed -n 's/.*ADVERTISE_CLIENT_URLS=//p' /run/etcd.env)
        echo '${staticPod({ "advertise-client-urls": "URL" }, ["/var/lib/etcd"])}' | sed "s,URL,$url," >manifests/etcd.yaml
        echo '${staticPod({})}' >manifests/kube-apiserver.yaml
        install -m 600 /run/share/ca.crt pki/etcd
        for kind in crt key; do install -m 600 /run/share/all.$kind pki/etcd/healthcheck-client.$kind; done
        systemctl start kubelet`),
    );
    afterAll(() => everywhere("rm -rf /etc/kubernetes /run/kubelet.unit"));

    it("stops nothing if a node lacks crictl", async () => {
      await begin();
      await on("c", "mv /usr/local/sbin/crictl /run");
      const { code, stderr } = await asOperator(command());
      await on("c", "mv /run/crictl /usr/local/sbin");
      expect([code, stderr]).toEqual([1, expect.stringContaining("cannot run crictl on 10.0.0.3")]);
      expect(site.events()).toEqual([]);
    });

    it("stops the kubelets and the control planes, starts them again after a cut, and checks on a node", async () => {
      await begin();
      fs.writeFileSync(`${site.folder}/cut`, "0[.]1 .*crictl stop .* etcd");
      const cut = await asOperator(command());
      expect(cut.stdout).toMatch(/This is a kubeadm node.*endpoints: https:..10.0.0.1:2379\n/s);
      expect(cut.stderr).toMatch(/No member was restored.\netcd was started again on 10.0.0.1, 10.0.0.2, 10.0.0.3.\n$/);
      await begin();

      const words = "--unit kubelet backup.db.gz /var/lib/etcd operator1@10.0.0.1 10.0.0.2 10.0.0.3";
      await expectRestored(await asOperator(`${RESTORE} ${words}`));
      const ofB = site.events().filter((event) => event.startsWith("b "));
      expect([ofB[0], ...ofB.slice(5)]).toEqual(["b stop kubelet", "b start etcd", "b ready"]);
      expect(ofB.slice(1, 5).sort()).toEqual(CONTAINERS.map((name) => `b stop ${name}`).sort());
      expect(await colors()).toEqual(["saved", "saved", "saved"]);
    });

    it("doctor's advice names the kubelet", async () => {
      await on("c", "crictl stop --timeout 1 etcd");
      const tls = "--cacert $PWD/ca.crt --cert $PWD/healthcheck-client.crt --key $PWD/healthcheck-client.key";
      const doctor = `etcdctl-ts doctor --interval 10ms --endpoints https://127.0.0.1:2379 ${tls}`;
      const page = await on("a", `cd /etc/kubernetes/pki/etcd; ${doctor} || true`);
      await on("c", "systemctl start kubelet");
      expect(page).toMatch(/systemctl is-active kubelet; .* # on c/);
    });

    it("says to put the manifests back if they were moved away", async () => {
      await on("a", "mv /etc/kubernetes/manifests/etcd.yaml /run");
      const { stdout } = await restore(`--unit kubelet backup.db.gz /var/lib/etcd ${ALL}`, "n\n");
      await on("a", "mv /run/etcd.yaml /etc/kubernetes/manifests");
      expect(stdout).toMatch(/Warning: 10.0.0.1 has no \S+etcd.yaml. Put it back.*final check/s);
    });

    it("leaves the control plane alone if the directory is that of another etcd, which has a unit", async () => {
      await everywhere("sed -i s,lib/etcd,lib/other,g /etc/kubernetes/manifests/etcd.yaml; rm /run/kubelet.unit");
      const { stdout } = await restore(`backup.db.gz /var/lib/etcd ${ALL}`, "n\n");
      expect(stdout).toContain("The final check runs on this machine");
      expect(stdout).not.toContain("This is a kubeadm node");
    });
  });

  it("refuses a directory that one host's etcd does not use, and then takes that host's own", async () => {
    await on("c", "systemctl stop etcd; cp -a /var/lib/etcd /var/lib/fast; sed -i s,lib/etcd,lib/fast, /run/etcd.env");
    await on("c", "systemctl start etcd");
    await begin();
    await colors();
    const refused = await restore(`backup.db.gz /var/lib/etcd ${ALL}`);
    expect(refused).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/on 10.0.0.3 starts on \/var\/lib\/fast/s),
    });
    expect(site.events()).toEqual([]);

    await expectRestored(await restore(`backup.db.gz /var/lib/etcd ${ALL}:/var/lib/fast`));
    expect(await colors()).toEqual(["saved", "saved", "saved"]);
  });

  it("takes both directories from the settings, and gives a new disk for the WAL to etcd's user", async () => {
    await everywhere("systemctl stop etcd; echo ETCD_WAL_DIR=/var/lib/wal >>/run/etcd.env; mkdir /var/lib/wal");
    await expectRestored(await restore(`backup.db.gz ${ALL}`));
    expect(await colors()).toEqual(["saved", "saved", "saved"]);
  });
});

/** `--endpoints statefulset/NAME` with real members that use TLS and a password, and a stand-in for kubectl. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Authority } from "../harness/certificates.ts";
import {
  cleanEnvironment,
  freePort,
  must,
  ourBin,
  realBin,
  run,
  temporaryFolder,
  until,
} from "../harness/processes.ts";
import { type StandInPods, standInPods } from "../harness/stand-in-pods.ts";
import { TestCluster } from "../harness/test-cluster.ts";

describe.runIf(process.platform === "linux")("the endpoints of a StatefulSet", { tags: ["slow"] }, () => {
  const stack = new AsyncDisposableStack();
  let cluster: TestCluster;
  let pods: StandInPods;
  let cwd: string;
  let env: Record<string, string>;
  const SET = ["--endpoints=sts/etcd", "-n", "shop"];
  const ctl = (...args: string[]) => run("etcdctl", args, { env, cwd });

  beforeAll(async () => {
    cwd = stack.use(temporaryFolder("pod-endpoints")).path;
    const authority = await Authority.create(cwd);
    const ports = { m1: await freePort(), m2: await freePort(), m3: await freePort() };
    const bins = Array(3).fill(realBin ?? ourBin);
    // Only the tunnel leads to these names. As in Bitnami's chart, each member also advertises the Service.
    cluster = await TestCluster.start({
      bins,
      async flagsOf({ name, endpoint }) {
        const { certFile, keyFile } = await authority.issue(name, name, {}, [`${name}.etcd.invalid`, "etcd.invalid"]);
        const port = ports[name as keyof typeof ports];
        return [
          `--listen-client-urls=http://${endpoint},https://127.0.0.1:${port}`,
          `--advertise-client-urls=https://${name}.etcd.invalid:${port},https://etcd.invalid:${ports.m1}`,
          `--cert-file=${certFile}`,
          `--key-file=${keyFile}`,
          "--bcrypt-cost=4",
        ];
      },
    });
    pods = stack.use(await standInPods(stack.use(cluster)));
    for (const line of ["user add root:secret", "user grant-role root root", "auth enable"])
      await must("etcdctl", [`--endpoints=${cluster.slots[0]!.endpoint}`, ...line.split(" ")]);
    env = { ...pods.env, ETCDCTL_CACERT: authority.caFile, ETCDCTL_USER: "root:secret", XDG_CONFIG_HOME: cwd };
  });
  afterAll(() => stack.disposeAsync());

  /** Returns the command lines of the processes that this test's environment has started. */
  const kubectls = (): string[] =>
    fs.globSync("/proc/[0-9]*").flatMap((folder) => {
      try {
        const line = fs.readFileSync(`${folder}/cmdline`, "utf8");
        const isOwn = line.includes("kubectl") && fs.readFileSync(`${folder}/environ`, "utf8").includes(cwd);
        return isOwn ? line : [];
      } catch {
        return [];
      }
    });

  it("serve commands that call each member, with calls of kubectl that only read and forward", async () => {
    const status = await ctl(...SET, "endpoint", "status", "--cluster", "-w=json");
    expect([status.code, JSON.parse(status.stdout).length], status.stderr).toEqual([0, 6]);
    const saved = await ctl("snapshot", "save", "backup.db", "--endpoints=statefulset.apps/etcd", "--namespace=shop");
    expect(saved.code, saved.stderr).toBe(0);
    await must("etcdutl", ["snapshot", "restore", "backup.db", "--data-dir=restored"], { bin: realBin ?? ourBin, cwd });

    const allowed = /^config view |^--context=staging --namespace=shop (?:get (?:pods?|statefulset)\b|port-forward )/;
    expect(pods.api.calls.filter((call) => !allowed.test(call))).toEqual([]);
    await until("no kubectl is left", () => kubectls().length === 0);
  });

  it("pass the flags after -- to the command of a lock", async () => {
    const { code, stdout } = await ctl("lock", "deploy", ...SET, "--", "echo", "app", "-n", "other");
    expect([code, stdout]).toEqual([0, "app -n other\n"]);
  });

  it("are named as a pod in the refusal of defrag MEMBER", async () => {
    const [flag = ""] = /--endpoints=\S+/.exec((await ctl(...SET, "defrag", "m2")).stderr) ?? [];
    expect((await ctl(flag, "-n=shop", "defrag")).stdout).toMatch(/^Finished defragmenting .*m2\.etcd\.invalid.*\n$/);
  });

  it("keep a watch going when its pod is replaced, and leave no kubectl after SIGKILL", async () => {
    const args = ["--endpoints=pod/etcd-2", "watch", "key", "--rev=1"];
    const watch = spawn(path.join(ourBin, "etcdctl"), args, {
      env: cleanEnvironment(env),
      stdio: ["ignore", "pipe", "ignore"],
    });
    stack.defer(() => void watch.kill("SIGKILL"));
    let seen = "";
    watch.stdout.on("data", (piece) => (seen += piece));
    const putAndSee = async (value: string): Promise<void> => {
      const direct = [`--endpoints=http://${cluster.slots[0]!.endpoint}`, "put", "key", value];
      await until("the put succeeds", async () => (await ctl(...direct)).code === 0);
      await until(`the watch prints ${value}`, () => seen.includes(value));
    };
    await putAndSee("before");
    await pods.api.replace(2);
    await putAndSee("after");

    expect(kubectls().join()).toContain("port-forward");
    watch.kill("SIGKILL");
    await once(watch, "close");
    await until("no kubectl is left", () => kubectls().length === 0);
  });

  it("name the cause if kubectl may not forward, or if a pod does not run", async () => {
    pods.api.failing = /^port-forward/;
    expect((await ctl("--endpoints=pod/etcd-0", "get", "key")).stderr).toBe(
      "Error: cannot forward a port of pod/etcd-0: it fails\n",
    );
    pods.api.failing = undefined;

    pods.api.stopped.add(1);
    const { code, stderr } = await ctl("--endpoints=pod/etcd-1", "-n=shop", "--dial-timeout=1s", "get", "key");
    expect([code, stderr]).toEqual([
      2,
      expect.stringMatching(/etcd does not run in pod\/etcd-1.*try: kubectl .* get pods/s),
    ]);
  });

  it("lead doctor to commands for the pod that is down", async () => {
    pods.api.stopped.add(1);
    await cluster.slots[1]!.member?.stop();
    await until("the others serve", async () => (await ctl("--endpoints=pod/etcd-0", "get", "key")).code === 0);

    const { stdout } = await ctl(...SET, "doctor", "--interval=100ms", "--command-timeout=3s", "-w=json");
    expect(stdout).toContain('"kubectl --context=staging --namespace=shop logs --tail=50 pod/etcd-1"');
    expect(stdout).not.toMatch(/systemctl|journalctl|SSH/);

    const [, join = ""] = /`etcdctl ([^`]*cluster join pod\/etcd-1)`/.exec(stdout) ?? [];
    const planned = await ctl(...join.split(" "), "--dry-run");
    expect(planned.code, planned.stdout + planned.stderr).toBe(0);
  });
});

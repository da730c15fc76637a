/** Builds the Dockerfile, and follows the manual under podman and under a real kubelet, on the machine of machine.sh. */
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { withRestored } from "../harness/advice.ts";
import { kubeadmRestore } from "../harness/doc-blocks.ts";
import { realBin, repoRoot, runFile, until } from "../harness/processes.ts";
import { registryEnvironment } from "../harness/tarballs.ts";
import { hasKubernetes } from "../kubernetes/control-plane.ts";

const STEP_MS_MAX = 20 * 60_000;
/** The downloads stay for the next run, like the programs that `.ci/run` installs. */
const folder = path.join(process.env["ETCD_TS_PROGRAMS"] ?? path.join(os.tmpdir(), "etcd-ts-programs"), "containers");
const canRun = realBin && hasKubernetes && process.getuid?.() === 0 && fs.existsSync("/sys/fs/cgroup/memory");

async function machine(verb: string, ...words: string[]): Promise<string> {
  const script = path.join(import.meta.dirname, "machine.sh");
  const env = registryEnvironment() as Record<string, string>;
  const { code, stdout, stderr } = await runFile(script, [verb, folder, ...words], { env });
  if (code !== 0) throw new Error(`${verb} ${words.join(" ")}\nended with ${code}:\n${stdout}${stderr}`);
  return stdout;
}

const sh = (script: string): Promise<string> => machine("run", "bash", "-euo", "pipefail", "-c", `cd /root\n${script}`);
const eventually = (script: string): Promise<string> =>
  until(script, async () => `${await sh(script)} `, STEP_MS_MAX).then((text) => text.trim());

const RESTORED = " the restored data\n";

/** Returns the blocks under a heading of the second level. */
function blocksOf(page: string, heading: string): string[] {
  const text = fs.readFileSync(path.join(repoRoot, "docs/operating", page), "utf8");
  const section = text.split(/^## /m).find((part) => part.startsWith(`${heading}\n`)) ?? "";
  return [...section.matchAll(/```bash\n(.*?)```/gs)].map(([, block]) => block as string);
}

/** Leaves a database that is mostly free, in which `key` is `saved`. */
const churn = (endpoint: string): string => `
  export ETCDCTL_ENDPOINTS=${endpoint} ETCDCTL_COMMAND_TIMEOUT=60s
  for i in $(seq 8); do head -c 700000 /dev/urandom | base64 | /opt/real/etcdctl put large; done
  etcdctl del large
  etcdctl compaction --physical $(etcdctl put key saved -w json | jq .header.revision)
  for i in 1 2; do etcdctl put other $i; done`;
const valueAt = (endpoint: string): Promise<string> =>
  eventually(`/opt/real/etcdctl --endpoints=${endpoint} get key --print-value-only`);

describe.skipIf(!canRun)("in containers", { timeout: 2 * STEP_MS_MAX }, () => {
  beforeAll(() => machine("prepare"), STEP_MS_MAX);

  describe("under podman", () => {
    beforeAll(async () => {
      await machine("start");
      await machine("run", "/scripts/images.sh");
    }, STEP_MS_MAX);
    afterAll(() => machine("stop"));

    it.each([
      ["its default command", "--volume one:/data etcd-ts"],
      ["another user and no volume", "--user 4321:4321 --read-only --cap-drop all etcd-ts"],
      ["ETCD_DATA_DIR", "--env ETCD_DATA_DIR=/data/other etcd-ts"],
      ["flags", "--volume two:/data etcd-ts etcd --data-dir /data"],
    ])("the image serves with %s, and stops at SIGTERM", async (_, words) => {
      await sh(`docker run --detach --replace --name server ${words}`);
      await eventually("docker healthcheck run server");
      const job = "etcdctl put k v && etcdctl backup run backup --once && etcdctl backup verify backup";
      await sh(`docker exec server sh -c '${job}'; docker stop --time 120 server`);
      expect(await sh("docker inspect --format '{{.State.ExitCode}}' server; docker rm server")).toMatch(/^(0|143)\n/);
    });

    it("three members of etcd are saved, restored and defragmented by the steps for Compose, within 128 MiB", async () => {
      const [define, save, plan, restore, check, defragment, replace] = blocksOf("containers.md", "In Compose");
      const limited = 'docker() { if [ $1 = run ]; then shift; podman run --memory 128m "$@"; else podman "$@"; fi; }';
      const follow = (...blocks: unknown[]) => sh([limited, define, ...blocks].join("\n"));
      const urls = [1, 2, 3].map((i) => `http://127.0.0.${i}`);
      const create = (i: number, state: string, url = urls[i]) =>
        sh(`install -d -o 1001 -g 1001 -m 700 /volumes/${i}
          docker run --detach --name etcd${i + 1} --network host --user 1001:1001 --volume /volumes/${i}:/bitnami/etcd etcd:real \
            etcd --name etcd${i + 1} --data-dir /bitnami/etcd/data --initial-cluster ${urls.map((each, j) => `etcd${j + 1}=${each}:2380`)} \
            --{listen,advertise}-client-urls=${url}:2379 --{listen,initial-advertise}-peer-urls=${url}:2380 --initial-cluster-state ${state}`);
      for (const i of urls.keys()) await create(i, "new");
      await eventually("etcdctl endpoint health --cluster");
      await sh(churn("127.0.0.1:2379"));
      expect(await follow(save)).toMatch(/released .* on 3 of 3 members/);
      await sh("etcdctl put key later; echo 1234 > /volumes/0/data/member_id");
      for (const line of [
        "tools --volumes-from etcd1 etcd-ts etcdutl defrag --data-dir $DATA",
        "etcdutl defrag --data-dir /volumes/0/data",
      ])
        await expect(follow(line), "a running member is refused").rejects.toThrow("locked by another process");
      await expect(
        sh("docker run --rm --volumes-from etcd1 etcd-ts etcdutl verify /bitnami/etcd/data"),
      ).rejects.toThrow("--user 1001:1001");
      const restored = await follow("exec 2>&1", plan, restore);
      for (const url of urls) expect(await valueAt(`${url}:2379`)).toBe("saved");
      expect(await follow(`${withRestored(check, restored)} || true`)).toContain(RESTORED);
      await follow(defragment);
      expect(await valueAt("127.0.0.1:2379")).toBe("saved");
      expect(await sh("find /volumes/* ! -user 1001 -o -name member_id")).toBe("");
      await follow(replace, "docker rm etcd3");
      await create(2, "existing");
      expect(await valueAt("127.0.0.3:2379")).toBe("saved");
    });
  });

  describe("under a kubelet", () => {
    beforeAll(async () => {
      await machine("start", "--user");
      await machine("run", "timeout", "900", "/scripts/control-plane.sh");
    }, STEP_MS_MAX);
    afterAll(() => machine("stop"));

    it("three members of etcd are saved, restored and defragmented by the steps for a StatefulSet", async () => {
      const [define, plan, restore, check, defragment, replace] = blocksOf("containers.md", "In a StatefulSet");
      const save = blocksOf("containers.md", "Run any command on a StatefulSet")[0]?.replaceAll("milvus", "default");
      const follow = (...blocks: unknown[]) => sh(["IMAGE=localhost/etcd-ts:latest", define, ...blocks].join("\n"));
      await sh(
        "kubectl create namespace strict; kubectl label namespace strict pod-security.kubernetes.io/enforce=restricted",
      );
      await eventually("kubectl --namespace strict apply --dry-run=server -f /src/deploy/etcd-tools.yaml");
      await sh(`mkdir -p deploy /claims/{0,1,2}
        sed -e 's/^spec:/&\\n  hostNetwork: true/' -e 's/^      image:.*/&\\n      imagePullPolicy: Never/' /src/deploy/etcd-tools.yaml > deploy/etcd-tools.yaml
        kubectl apply -f /scripts/statefulset.yaml`);
      const endpoints = [0, 1, 2].map((i) => `127.0.1.1${i}:1237${i}`);
      await eventually("etcdctl --endpoints 127.0.1.10:12370 endpoint health --cluster");
      await sh(churn("127.0.1.10:12370"));
      expect(await follow(save)).toMatch(/released .* on 3 of 3 members/);
      await sh("etcdctl --endpoints 127.0.1.10:12370 put key later");
      const restored = await follow("exec 2>&1", plan, restore);
      for (const endpoint of endpoints) expect(await valueAt(endpoint)).toBe("saved");
      expect(await follow(`${withRestored(check, restored)} || true`)).toContain(RESTORED);
      await follow(defragment);
      for (const endpoint of endpoints) expect(await valueAt(endpoint)).toBe("saved");
      expect(await sh("etcdutl get $(ls before-stop-*.db.gz | head -1) key --print-value-only")).toBe("later\n");
      const members = () => eventually("etcdctl --endpoints 127.0.1.10:12370 member list");
      const before = await members();
      await follow(replace);
      expect([await valueAt("127.0.1.12:12372"), (await members()) === before]).toEqual(["saved", false]);
      await sh("kubectl delete statefulset etcd --cascade=foreground");
    });

    it("cluster join holds a pod, so that the kubelet does not start its etcd, and goes on after a cut", async () => {
      const command = "etcdctl-ts cluster join pod/etcd-2 --helper-image localhost/etcd-ts:latest --yes 2>&1";
      const ctl = "etcdctl --endpoints 127.0.1.10:12370";
      await sh("mkdir -p /claims/{0,1,2} cut; kubectl apply -f /scripts/statefulset.yaml");
      await eventually(`${ctl} endpoint health --cluster && ${ctl} put key joined`);
      await eventually(`${ctl} member remove $(${ctl} member list | grep ', etcd-2,' | cut -d, -f1)`);

      const failsToDelete = 'case "$*" in *" delete pod/"*) exit 1 ;; esac; exec /opt/kube/kubectl "$@"';
      await sh(`printf '%s\\n' '#!/bin/sh' '${failsToDelete}' > cut/kubectl; chmod 755 cut/kubectl`);
      expect(await sh(`PATH=$PWD/cut:$PATH ${command} || true`)).toContain("pod/etcd-2 still has a placeholder image");
      await eventually("kubectl get pod etcd-2 -o 'jsonpath={..waiting.reason}' | grep -E 'ErrImage|ImagePull'");
      expect(await sh("pgrep -fc '^etcd --name=etcd-2' || true")).toBe("0\n");

      expect(await sh(command)).toContain("is a healthy voter");
      expect(await valueAt("127.0.1.12:12372")).toBe("joined");
      await sh("kubectl delete statefulset etcd --cascade=foreground");
    });

    it.each(["healthy", "restarted without a quorum"])(
      "the steps for kubeadm restore a control plane that is %s",
      async (state) => {
        const { plan, stop, start, check } = kubeadmRestore();
        await sh(`kubectl delete configmaps --selector test --wait; kubectl create configmap saved; kubectl label configmap saved test=yes
        etcdctl context add k8s --from kubeadm --replace; etcdctl --context k8s snapshot save --compress backup.db.gz
        kubectl delete configmap saved; kubectl create configmap later; kubectl label configmap later test=yes`);
        if (state !== "healthy") {
          // A second voter that never starts takes the quorum. The restarted kubelet then reaches no API server.
          await sh(
            `etcdctl --context k8s member add lost --peer-urls https://127.0.0.1:12380\n${stop}\nsystemctl start kubelet`,
          );
          await eventually("crictl ps -q --name '^etcd$' | grep .");
        }
        const alone = state === "healthy" ? "" : " --initial-cluster node1=https://192.0.2.10:2380";
        const dryRun = plan.replace("--dry-run", `--dry-run${alone}`);
        const restored = await sh(["exec 2>&1", dryRun, stop, dryRun.replace("--dry-run", ""), start].join("\n"));
        // On a busy machine, `doctor` may find the disk slow.
        expect(await sh(`${withRestored(check, restored)} || true`)).toContain(RESTORED);
        expect(await eventually("kubectl get configmaps --selector test -o name")).toBe("configmap/saved");
      },
    );
  });
});

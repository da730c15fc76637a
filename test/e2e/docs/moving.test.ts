/** Runs all command blocks of docs/operating/moving.md in one shell, in order, with the real etcd as the other server. */
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { Authority } from "../harness/certificates.ts";
import { codeBlocks, onFreePorts, runScript } from "../harness/doc-blocks.ts";
import { ourBin, realBin, repoRoot } from "../harness/processes.ts";

const manifest = fs.readFileSync(path.join(repoRoot, "test/e2e/testdata/kubeadm-etcd.yaml"), "utf8");

/**
 * Stands in for the kubelet: runs the command of the manifest with the programs of its image, stops it when the manifest
 * changes or disappears, and records when the readiness probe succeeds.
 */
const KUBELET = `cat > /etc/kubernetes/manifests/etcd.yaml << 'END'
${manifest}END
kubelet() {
  local current= next pid= command image bin
  trap '[ -z "$pid" ] || kill $pid; wait; exit' TERM
  while true; do
    next=$(cat /etc/kubernetes/manifests/etcd.yaml 2> /dev/null || true)
    if [ "$next" != "$current" ]; then
      current=$next
      [ -z "$pid" ] || { kill $pid; wait $pid || true; }
      pid=
      if [ -n "$current" ]; then
        image=$(sed -n 's/^    image: //p' <<< "$current")
        mapfile -t command < <(sed -n 's/^    - --/--/p' <<< "$current")
        case $image in etcd-ts:*) bin=$TS ;; *) bin=$GO ;; esac
        $bin/etcd "\${command[@]}" >> kubelet.log 2>&1 &
        pid=$!
        until node -e 'fetch(process.argv[1]).then(({ ok }) => process.exit(ok ? 0 : 1), () => process.exit(1))' \\
          http://127.0.0.1:2381/readyz; do sleep 0.1; done
        echo "$image is ready" >> ready.txt
      fi
    fi
    sleep 0.1
  done
}
`;

it.skipIf(!realBin)(
  "all command blocks of docs/operating/moving.md work as described (needs ETCD_REAL_BIN)",
  async () => {
    const blocks = codeBlocks("docs/operating/moving.md", "sh");
    const first = blocks.findIndex((block) => block.startsWith("PKI="));
    expect(first).toBeGreaterThan(0);
    const last = 'until [ "$(wc -l < ready.txt)" = 3 ]; do sleep 0.1; done; cat ready.txt';
    const stop = "stop a; stop b; stop c";
    const script = [...blocks.slice(0, first), stop, KUBELET, "kubelet &", ...blocks.slice(first), last].join("\n");
    const output = await runScript(async (folder) => {
      const pki = path.join(folder, "etc/kubernetes/pki/etcd");
      fs.mkdirSync(pki, { recursive: true });
      fs.mkdirSync(path.join(folder, "etc/kubernetes/manifests"));
      const authority = await Authority.create(pki);
      for (const name of ["server", "peer", "healthcheck-client"]) await authority.issue(name, name);
      const local = script
        .replaceAll(/\/(?:etc\/kubernetes|var\/lib\/etcd)\b/g, (name) => folder + name)
        .replace("/opt/etcd/bin", `${realBin}`)
        .replace("/opt/etcd-ts/bin", ourBin);
      return { script: await onFreePorts(local), env: { PATH: process.env["PATH"], HOME: folder } };
    });
    expect(output).toMatch(/exit code 0$/);
    for (const text of [
      "/config/color\ngreen\n",
      "These are 3 of the 3 voting members",
      "restored 3 members of the new cluster",
      ">     image: etcd-ts:0.1.0",
      ">     runAsUser: 0",
      "registry.k8s.io/etcd:3.5.21-0 is ready\netcd-ts:0.1.0 is ready\nregistry.k8s.io/etcd:3.5.21-0 is ready\n",
    ]) {
      expect(output).toContain(text);
    }
    // Before and after each move, all three members have the same hash.
    const hashes = [...output.matchAll(/^http:\S+, (\d+)\nhttp:\S+, (\d+)\nhttp:\S+, (\d+)$/gm)];
    expect(hashes).toHaveLength(4);
    for (const [, a, b, c] of hashes) expect([b, c]).toEqual([a, a]);
  },
  900_000,
);

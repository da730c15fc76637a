/** Runs the command blocks of each page in docs/operating/ in one shell, in order. */
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { codeBlocks, onFreePorts, runScript } from "../harness/doc-blocks.ts";
import { ourBin, repoRoot } from "../harness/processes.ts";

const folder = "docs/operating";
/** `moving.md` needs the real etcd, and has its own test. */
const pages = fs
  .readdirSync(path.join(repoRoot, folder))
  .filter((name) => name !== "moving.md" && codeBlocks(`${folder}/${name}`, "sh").length > 0);

/** Texts that the output of a page must contain, to show that its commands did what the page says. */
const outputs: Readonly<Record<string, readonly string[]>> = {
  "space.md": [
    "(all keys)",
    "+100 kB",
    "~ /config/color\n- /jobs/1\n",
    "alarm:NOSPACE",
    "disarmed the alarm: writes are accepted again\nOK\n",
    "would release about",
    "on 1 of 1 members",
    "would defragment",
  ],
  "deploy.md": [
    "Authentication Enabled\n",
    "not a quorum of the 3 voting members",
    "/config/color\nblue\n",
    "Authentication Status: true",
  ],
  "tls-and-auth.md": [
    "Authentication Enabled\n",
    "Error: etcdserver: permission denied\n",
    "/config/color\nblue\n",
    "root needs a new certificate\n",
  ],
  "contexts.md": [
    "prod *, http://127.0.0.1:",
    "is protected; add --confirm=prod\n",
    "is read-only\n/config/color\nblue\n",
    "Context look removed\n",
  ],
  "verify.md": ["\nclean\n", "exit code 20"],
  "live-view.md": [
    "1 of 1 members answer, leader a, revision ",
    "  (all keys)\n",
    "  /jobs/\n",
    '"writes":[{"prefix":"","writesPerSecond":',
    '"method":"Put"',
  ],
  "continuous-backup.md": [
    "revisions 2 to 4 (chain 1, cluster ",
    '  3  PUT     /config/color  "green"\n',
    "  4  DELETE  /config/color\n",
    "/config/color\ngreen\n",
    "1 key put, 0 keys deleted\n",
    "Using revision 3 of repository",
    "the nearest that can be restored is '",
    "as the cluster had\nclean\n",
    "Would remove 0 of 1 bases",
  ],
  "copy-keys.md": [
    '{"key":"/config/icon","value":{"base64":"/wA="}}\n',
    "/config/app: PUT 15 bytes\n/config/icon: PUT 2 bytes\n",
    "2 keys put, 0 keys deleted\nTo undo, go back to revision 1: etcdctl revert --rev=1 --unchanged-since=2 --prefix /config/\n",
    "--prefix /config/\n/config/app\n\n/config/icon\n",
    '/copy/app\n{"replicas": 2}\n',
  ],
  "kubernetes-objects.md": [
    "/registry/deployments/default/web\n",
    "      spec:\n        replicas: 3\n",
    '  - spec.template.spec.containers[0].image: "nginx:1.28"\n  + spec.template.spec.containers[0].image: "nginx:1.29"\n',
    "apiVersion: apps/v1\nkind: Deployment\n",
    "spec:\n  replicas: 2\n",
  ],
  "nightly-backup.md": [
    "would restore  monday.db.gz, ",
    "saved snapshot",
    "Error: standard input is damaged or incomplete: unexpected end of file\nexit code 1\n",
    "~ /config/color\n",
  ],
  "quorum-lost.md": ["These are 2 of the 3 voting members", "from directory 1, the newest", "/config/color\ngreen\n"],
  "replace-member.md": [
    "2 of 2 voters answer, 2 are needed\n2. add c at http://",
    "Error: this would stop the cluster: without it, 1 of 2 voters answer, 2 are needed; member ",
    'ETCD_NAME="c"\n',
  ],
  "restore-cluster.md": [
    "would restore 3 members of the new cluster ",
    "restored 3 members of the new cluster ",
    "revision 1000000002: 1000000000 above the snapshot",
    "/config/color\nblue\n",
    "# on the machine of c:\netcdutl snapshot restore backup.db.gz ",
    "These are 3 of the 3 voting members",
  ],
  "slow-cluster.md": [
    "Problem: connection\n  c: no answer: tcp: connection refused",
    "$ systemctl status etcd  # on c\n",
    "exit code 1\n",
    "Not checked:\n  metrics of c: it does not answer\n",
    "connection (c)",
  ],
  "undo-changes.md": [
    '  - image: "app:1"\n  + image: "app:2"\n',
    "1 key put, 0 keys deleted\nTo undo, go back to revision 4: etcdctl revert --rev=4 --unchanged-since=5 /config/app\n",
    "/config/app\n" + '{"image": "app:1", "replicas": 2}\n',
    "revision 6: DELETE\n",
    "/config/app: PUT 33 bytes\n/config/db: PUT 15 bytes\n",
    '/config/db\n{"host": "db1"}\n/config/new\nwritten after the accident\n',
  ],
};

it.each(pages)(`all command blocks of ${folder}/%s work as described`, async (page) => {
  const blocks = codeBlocks(`${folder}/${page}`, "sh");
  const output = await runScript(async (home) => {
    const script = await onFreePorts(blocks.join("\n"));
    return { script, env: { PATH: `${ourBin}:${process.env["PATH"]}`, HOME: home } };
  });
  expect(output).toMatch(/exit code 0$/);
  const expected = outputs[page] ?? [];
  expect(expected.length).toBeGreaterThan(0);
  for (const text of expected) expect(output).toContain(text);
});

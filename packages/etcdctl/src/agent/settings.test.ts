import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";
import { Settings } from "../hosts/settings.ts";
import type { Unit } from "../hosts/systemd.ts";
import { type SettingsSource, settings } from "./settings.ts";
import { parseEnvironmentFile } from "./systemd-syntax.ts";

let folder: string;
beforeEach(() => {
  folder = fs.mkdtempSync(path.join(os.tmpdir(), "settings-"));
});
afterEach(() => fs.rmSync(folder, { recursive: true }));

function write(name: string, text: string): string {
  fs.writeFileSync(path.join(folder, name), text);
  return path.join(folder, name);
}

const read = (source: SettingsSource) => new Settings(settings([source])[0]!);
const ofUnit = (line: string, more: Partial<Unit> = {}) => {
  const execStart = `{ path=${line.split(" ")[0]} ; argv[]=${line} ; ignore_errors=no ; status=0/0 }`;
  const variables = { environment: "", environmentFiles: [], unsetEnvironment: "" };
  return read({ unit: { name: "etcd", execStart, ...variables, ...more } as Unit });
};

it("an environment file is read as systemd reads it", () => {
  const text = '# A=1\n;B=1\nexport C=1\n D = "a \\"b\\"" \r\nE=\'x\ny\'\nF=one\\\ntwo\nG=1 # text\rH=$D\nI=\n';
  expect(Object.fromEntries(parseEnvironmentFile(text))).toEqual({
    D: 'a "b"',
    E: "x\ny",
    F: "onetwo",
    G: "1 # text",
    H: "$D",
    I: "",
  });
});

it("a unit's files override its variables, and its flags are expanded", () => {
  write("1.env", "ETCD_NAME=first\nARGS=\"--wal-dir '/a b' -force-new-cluster\"\nBASE=/srv");
  const last = write("2.env", "ETCD_NAME=second");
  const environmentFiles = [`${folder}/*.env`, `${folder}/missing`];
  const environment = 'ETCD_NAME=unit "ETCD_CERT_FILE=my cert"';
  // biome-ignore lint/suspicious/noTemplateCurlyInString: systemd's syntax
  const found = ofUnit("/bin/etcd $ARGS --data-dir=${BASE}/my data", {
    environment,
    environmentFiles,
    workingDirectory: "/w",
  });
  expect([found.flag("name"), found.originOf("name"), found.doubt]).toEqual(["second", last, undefined]);
  expect(["wal-dir", "data-dir", "cert-file"].map((name) => found.file(name))).toEqual([
    "/a b",
    "/srv/my data",
    "/w/my cert",
  ]);
  expect(found.isOn("force-new-cluster")).toBe(true);
});

it("a configuration file takes the place of all flags and variables", () => {
  const config = write(
    "etcd.yml",
    "name: 010\nForce-New-Cluster: yes\npeer-transport-security: {cert-file: /p, allowed-cn: [\na, b]}\n---\n",
  );
  const environmentFiles = [write("default", `DAEMON_ARGS="--config-file ${config}"`)];
  const found = ofUnit("/bin/etcd $DAEMON_ARGS", { environment: "ETCD_DATA_DIR=/unused", environmentFiles });
  expect(["name", "data-dir", "peer-cert-file"].map((name) => found.flag(name))).toEqual(["010", "", "/p"]);
  expect([found.isOn("force-new-cluster"), found.list("peer-cert-allowed-cn")]).toEqual([true, ["a", "b"]]);
});

it("settings that cannot be read are in doubt, and the reason quotes no file", () => {
  const config = write("etcd.yml", "password: [secret\n  - x: {");
  expect(ofUnit(`/bin/etcd --config-file ${config}`).doubt).toMatch(/^cannot read \S+: line \d is not valid YAML$/);
  expect(ofUnit("/bin/sh -c exec etcd --data-dir /d").doubt).toBe("the unit etcd starts /bin/sh");
  expect(ofUnit("/bin/etcd", { hasOwnRoot: true }).doubt).toContain("file system of its own");
  expect(read({ manifest: write("etcd.yaml", "") }).doubt).toContain("describes no pod");
});

it.each([
  // biome-ignore lint/suspicious/noTemplateCurlyInString: systemd's syntax
  ["--key-file ${CREDENTIALS_DIRECTORY}/key", [], "$CREDENTIALS_DIRECTORY"],
  ["--data-dir $STATE_DIRECTORY", [], "$STATE_DIRECTORY"],
  ["$DAEMON_ARGS", ["/run/no-such-unit/env"], "/run/no-such-unit/env"],
])("the settings of `etcd %s` with the files %j are in doubt, and not empty", (args, environmentFiles, unknown) => {
  const { doubt, found } = ofUnit(`/bin/etcd ${args}`, { environmentFiles });
  expect([doubt, found.entries]).toEqual([`the unit etcd gets ${unknown} only when it starts`, {}]);
  expect(ofUnit("/bin/etcd $DAEMON_ARGS", { environmentFiles: [`${folder}/missing`] }).doubt).toBeUndefined();
});

it.each([
  ["exec etcd --force-new-cluster", true],
  ["ETCD_FORCE_NEW_CLUSTER=false exec etcd # --force-new-cluster", false],
])("a wrapper with the line %j forces a new cluster: %s", (line, isForced) => {
  const found = ofUnit(write("etcd", `#!/bin/bash\n${line}\n`));
  expect([found.doubt !== undefined, found.isOn("force-new-cluster")]).toEqual([true, isForced]);
});

it.each([
  ["etcd", "\x7fELF etcd Version: %s", true],
  ["etcd-ts", fs.readFileSync(new URL("../../../../bin/etcd-ts", import.meta.url), "utf8"), true],
  ["etcd", fs.readFileSync(new URL("../../../../bin/etcd", import.meta.url), "utf8"), true],
  ["etcd-manager", "\x7fELF", false],
  ["k3s", "\x7fELF etcd Version: %s", false],
  ["etcd-start.sh", "#!/bin/sh\necho etcd Version: 1", false],
  ["etcd", "#!/usr/bin/python3\n", false],
  ["etcd", "exec /opt/etcd\n", false],
])("only etcd's executable and our launchers are known to be etcd: %s (%#)", (name, text, isEtcd) => {
  expect(ofUnit(write(name, text)).found.isEtcd === true).toBe(isEtcd);
  expect(ofUnit(write(name, text), { hasOwnRoot: true }).found.isEtcd).toBeFalsy();
});

it("the launcher of the server's archive is etcd, and its flags are known, although it is a shell script", () => {
  const launcher = fs.readFileSync(new URL("../../../../scripts/archives/launcher.sh", import.meta.url), "utf8");
  const read = ofUnit(`${write("etcd", launcher.replaceAll("@NAME@", "etcd"))} --name=a`);
  expect([read.found.isEtcd, read.doubt, read.flag("name")]).toEqual([true, undefined, "a"]);
  expect(ofUnit(write("etcdutl", launcher.replaceAll("@NAME@", "etcdutl"))).found.isEtcd).toBeFalsy();
});

it.runIf(process.platform === "linux")("a program without a path is found where systemd looks for it", () => {
  expect(ofUnit("env etcd").found.program).toMatch(/^(?:\/usr)?\/bin\/env$/);
});

it("a variable whose flag is set too is noticed, even if it is empty, unless a configuration file replaces both", () => {
  const environment = "ETCD_NAME=a ETCD_DATA_DIR= ETCD_DEBUG=1";
  const { shadowed } = ofUnit("/bin/etcd --name a --data-dir=/d", { environment }).found;
  expect(shadowed).toEqual(["ETCD_NAME in the unit etcd", "ETCD_DATA_DIR in the unit etcd"]);
  const config = write("etcd.yml", "name: a");
  expect(ofUnit(`/bin/etcd --name a --config-file ${config}`, { environment }).found.shadowed).toBeUndefined();
});

it("a variable that the unit unsets does not conflict with its flag", () => {
  const environmentFiles = [write("default", "ETCD_NAME=a\nETCD_DATA_DIR=/old\nETCD_WAL_DIR=/w")];
  const unsetEnvironment = "ETCD_NAME ETCD_DATA_DIR=/old ETCD_WAL_DIR=/other";
  const read = ofUnit("/bin/etcd --name a --data-dir=/d", { environmentFiles, unsetEnvironment });
  expect([read.found.shadowed, read.flag("wal-dir")]).toEqual([[], "/w"]);
});

it("a file beyond a limit is in doubt, and the reason names the limit", () => {
  const environmentFiles = [write("default", `A=${"x".repeat(2 ** 20)}`)];
  expect(ofUnit("/bin/etcd", { environmentFiles }).doubt).toMatch(/^cannot read \S+default: .*(?:limit|larger|MiB)/);
  expect(read({ manifest: write("etcd.yaml", "[".repeat(500)) }).doubt).toContain("nested deeper than the limit");
});

it("a manifest is read as the kubelet reads it, and a second file with the same pod is noticed", () => {
  const text = `metadata: {name: etcd}
disk: &disk {hostPath: {path: /mnt/fast}}
spec:
  containers:
  - command: [etcd,
"--data-dir=/var/lib/etcd/d", "--name=$(NODE)"]# a comment
    env: [{name: NODE, value: a}, {name: ETCD_SNAPSHOT_COUNT, value: "5"}]
    volumeMounts: [{name: data, mountPath: /var/lib/etcd}]
  volumes: [{<<: *disk, name: data}]
---
`;
  const rival = write("etcd.yaml.bak", text);
  write(".etcd.yaml.swp", text);
  const found = read({ manifest: write("etcd.yaml", text) });
  expect([found.file("data-dir"), found.flag("name"), found.flag("snapshot-count")]).toEqual(["/mnt/fast/d", "a", "5"]);
  expect([found.mounts("/mnt/fast/"), found.found.rivals]).toEqual([true, [rival]]);
});

it("a manifest's data has moved only if its hostPath is another directory than its mountPath", () => {
  const kubeadm = fs.readFileSync(new URL("../../../../test/e2e/testdata/kubeadm-etcd.yaml", import.meta.url), "utf8");
  const movedIn = (text: string) => read({ manifest: write("etcd.yaml", text) }).found.movedData;
  const withHostPath = (hostPath: string): string => kubeadm.replace(" path: /var/lib/etcd", ` path: ${hostPath}`);
  const target = path.dirname(write("db", ""));
  fs.symlinkSync(target, `${target}/link`);

  expect(movedIn(withHostPath("/mnt/restored"))).toEqual({ hostPath: "/mnt/restored", mountPath: "/var/lib/etcd" });
  for (const text of [
    kubeadm,
    kubeadm.replaceAll("/var/lib/etcd", "/data/etcd"),
    kubeadm.replace(" path: /etc/kubernetes/pki/etcd", " path: /mnt/pki"),
    withHostPath("/var/lib/etcd/"),
    withHostPath(target).replaceAll("/var/lib/etcd", `${target}/link`),
  ])
    expect(movedIn(text)).toBeUndefined();
});

it("the changes between two settings hide a password", () => {
  const changes = ofUnit("/bin/etcd --name a --discovery-password x").changesSince(
    ofUnit("/bin/etcd --name a --debug"),
  );
  expect(changes).toEqual([
    { setting: "debug", before: "true", after: undefined },
    { setting: "discovery-password", before: undefined, after: "***" },
  ]);
});

// @module-tag slow
import type { TxnRequest } from "@etcd-ts/client/wire";
import { expect, test, vi } from "vitest";
import { etcdctl } from "../../testing/harness.ts";
import { Kubernetes, object, ownedBy, SHOP, terminating, volume } from "../../testing/kubernetes.ts";

// No controller waits for the pauses between stages.
vi.mock("node:timers/promises", async (original) => {
  const timers = await original<typeof import("node:timers/promises")>();
  return { ...timers, setTimeout: (ms: number, ...rest: []) => timers.setTimeout(ms === 1000 ? 0 : ms, ...rest) };
});

const summaries = async (cluster: Kubernetes, ...words: string[]) =>
  (await cluster.deletions(...words)).map(({ summary }) => summary);
const DISK = "persistentvolumes/disk";
const withPolicy = (policy: string, claim = "data") => volume(claim, { persistentVolumeReclaimPolicy: policy });
function withMetadata(value: string, metadata: object): string {
  const parsed = JSON.parse(value);
  return JSON.stringify({ ...parsed, metadata: { ...parsed.metadata, ...metadata } });
}
const marked = (value: string) => withMetadata(value, terminating.metadata);
const NEW_POD = { "pods/shop/web-1-b": object("Pod", "web-1-b", ownedBy("ReplicaSet", "web-1")) };
const SETTINGS = { "configmaps/shop/settings": object("ConfigMap", "settings") };
const OTHER = {
  "namespaces/other": object("Namespace", "other"),
  "configmaps/other/settings": object("ConfigMap", "other-settings"),
};

test.each([
  ["has replaced", NEW_POD],
  ["has scaled down", {}],
])("a rescue from last night's snapshot writes no Pod whose owner %s it", async (_, successor) => {
  const cluster = new Kubernetes(SETTINGS);
  cluster.snapshot = cluster.store.snapshot();
  cluster
    .remove(/^pods/)
    .write(successor)
    .remove(/settings/);
  const [entry, ...others] = await cluster.deletions("--from=night.db");
  expect([entry?.summary, others]).toEqual(["ConfigMap settings in shop", []]);
  const { exit, created } = await cluster.revert("--namespace=shop", "--from=night.db");
  expect([exit, created]).toEqual([0, ["configmaps/shop/settings"]]);
});

test("the request that cert-manager deletes at a renewal is no loss", async () => {
  const request = (name: string) => ({
    [`cert-manager.io/certificaterequests/shop/${name}`]: object(
      "CertificateRequest",
      name,
      ownedBy("Certificate", "tls"),
    ),
  });
  const cluster = new Kubernetes({
    "cert-manager.io/certificates/shop/tls": object("Certificate", "tls"),
    ...request("tls-1"),
  });
  cluster.write(request("tls-2")).remove(/tls-1/);
  expect(await summaries(cluster)).toEqual([]);
});

test("last night's snapshot shows each namespace that is missing or terminating, and restores it whole", async () => {
  const cluster = new Kubernetes(OTHER);
  cluster.snapshot = cluster.store.snapshot();
  cluster.deleteShop().write({ "namespaces/other": object("Namespace", "other", terminating) });
  cluster.store.compactRevision = cluster.store.revision;
  const entries = await cluster.deletions("--from=night.db");
  expect(entries.map(({ summary }) => summary.split(":")[0]).sort()).toEqual(["namespace other", "namespace shop"]);
  const { exit, created } = await cluster.revert(...entries.find(({ summary }) => summary.includes("shop"))!.words);
  expect([exit, created.sort()]).toEqual([
    0,
    [...Object.keys(SHOP).filter((key) => !key.startsWith("events")), "namespaces/shop"].sort(),
  ]);
});

test("an owned object is a loss although its owner has made another of its kind", async () => {
  const cluster = new Kubernetes();
  cluster.snapshot = cluster.store.snapshot();
  cluster.remove(/made/).write({ "configmaps/shop/next": object("ConfigMap", "next", ownedBy("Toy", "toy")) });
  expect(await summaries(cluster)).toEqual(["ConfigMap made in shop"]);
  const { exit, created } = await cluster.revert("--namespace=shop", "--from=night.db");
  expect([exit, created]).toEqual([0, ["configmaps/shop/made"]]);
});

test("a Secret is routine if it goes with a Pod, but not if it is deleted alone", async () => {
  const start = () => new Kubernetes({ "secrets/shop/build": object("Secret", "build", ownedBy("Pod", "web-1-a")) });
  const inForeground = start().write({ "pods/shop/web-1-a": marked(SHOP["pods/shop/web-1-a"]) });
  expect(await summaries(start().remove(/^pods/).remove(/build/))).toEqual([]);
  expect(await summaries(inForeground.remove(/build/).remove(/^pods/))).toEqual([]);
  expect(await summaries(start().remove(/build/).remove(/^pods/))).toEqual(["Secret build in shop"]);
});

test("the Secret of a hook is routine if Helm makes it again or is told to delete it", async () => {
  const hook = (uid: string, policy = "before-hook-creation") => {
    const annotations = { "helm.sh/hook": "pre-upgrade", "helm.sh/hook-delete-policy": policy };
    return { "secrets/shop/hook": object("Secret", "hook", { metadata: { uid, annotations }, data: { uid } }) };
  };
  const cluster = new Kubernetes(hook("old")).remove(/hook/);
  expect(await summaries(cluster)).toEqual(["Secret hook in shop"]);
  expect(await summaries(cluster.write(hook("new")))).toEqual([]);
  expect(await summaries(new Kubernetes(hook("old", "hook-succeeded")).remove(/hook/))).toEqual([]);
  expect(await summaries(new Kubernetes(hook("old", "hook-failed")).remove(/hook/))).toEqual(["Secret hook in shop"]);
});

test("a claim that goes with its Pod, and a volume that is held, are listed", async () => {
  const claim = object("PersistentVolumeClaim", "rows", ownedBy("Pod", "web-1-a"));
  const cluster = new Kubernetes({ "persistentvolumeclaims/shop/rows": claim }).remove(/^pods/).remove(/rows/);
  expect(await summaries(cluster)).toEqual(["claim rows in shop"]);
  const held = new Kubernetes().write({ [DISK]: marked(volume("data")) });
  const [entry] = await held.deletions();
  expect([(await held.revert(...entry!.words)).exit, held.value("persistentvolumes/disk")]).toEqual([
    0,
    volume("data"),
  ]);
});

test("a volume whose disk is destroyed is named, and neither it nor its claim is written", async () => {
  const bound = volume("data", { persistentVolumeReclaimPolicy: "Delete" });
  const released = JSON.stringify({ ...JSON.parse(bound), status: { phase: "Released" } });
  const cluster = new Kubernetes({ "persistentvolumes/disk": bound }).remove(/claims/);
  cluster.write({ "persistentvolumes/disk": released }).remove(/disk/);
  const [entry, ...others] = await cluster.deletions();
  expect([await cluster.refusal(...entry!.words), others]).toEqual([
    expect.stringContaining("disks have been destroyed"),
    [],
  ]);
});

test("one kind in several namespaces is one entry, and --only selects a part", async () => {
  const cluster = new Kubernetes({ ...SETTINGS, ...OTHER }).remove(/shop\/settings/).remove(/other\/settings/);
  const [entry, ...others] = await cluster.deletions();
  expect([entry?.summary, others]).toEqual(["2 ConfigMaps in shop, other", []]);
  const { created } = await cluster.revert(...entry!.words, "--only=/registry/configmaps/other/");
  expect(created).toEqual(["configmaps/other/settings"]);
});

test("a running Job is lost with its neighbours, but not alone", async () => {
  const cluster = new Kubernetes({ ...SETTINGS, "jobs/shop/import": object("Job", "import") }).remove(/^jobs/);
  expect(await summaries(cluster)).toEqual([]);
  expect(await summaries(cluster.remove(/settings/))).toEqual(["1 Job, 1 ConfigMap in shop"]);
});

test("a stuck namespace does not block the others, and the advice to save the history comes before that to wait", async () => {
  const cluster = new Kubernetes(OTHER).write({ "namespaces/other": object("Namespace", "other", terminating) });
  cluster.remove(/other\/settings/).deleteShop();
  const [entry] = await cluster.deletions();
  expect((await cluster.revert(...entry!.words, "--exclude=ns/other", "--dry-run")).err).not.toContain("not back");
  const { exit, err, created } = await cluster.revert(...entry!.words);
  expect([exit, created]).toEqual([1, expect.arrayContaining(["namespaces/shop", "deployments/shop/web"])]);
  expect(created).not.toContain("configmaps/other/settings");
  for (const text of [err, await cluster.refusal("--namespace=other")])
    expect(text).toMatch(/snapshot save.*wait until/s);
});

test.each([["--namespace=shop"], ["--deletion=3"]])(
  "%s restores a namespace whose marking has been compacted",
  async (word) => {
    const cluster = new Kubernetes().deleteShop();
    cluster.store.compactRevision = 3;
    const { exit, err, created } = await cluster.revert(word);
    expect([exit, err]).toEqual([0, expect.stringContaining("cut off")]);
    expect(created).toContain("deployments/shop/web");
    const { metadata, spec, status } = JSON.parse(cluster.value("namespaces/shop")!);
    expect([metadata.deletionTimestamp, spec.finalizers, status.phase]).toEqual([undefined, ["kubernetes"], "Active"]);
  },
);

test("a plain revert of missing keys writes no Pod that has a successor", async () => {
  const cluster = new Kubernetes(SETTINGS);
  cluster.snapshot = cluster.store.snapshot();
  cluster.remove(/^pods|settings/).write(NEW_POD);
  const words = ["--prefix", "/registry/", "--from=night.db"];
  expect((await cluster.revert(...words, "--keep-existing")).created).toEqual(["configmaps/shop/settings"]);
  // This one deletes the successor.
  expect((await cluster.remove(/settings/).revert(...words, "--delete")).created).toContain("pods/shop/web-1-a");
});

test("a Pod is left to its owner if its claim does not come back", async () => {
  const spec = { volumes: [{ persistentVolumeClaim: { claimName: "data" } }] };
  const pod = { "pods/shop/web-1-a": object("Pod", "web-1-a", { ...ownedBy("ReplicaSet", "web-1"), spec }) };
  const { exit, created } = await new Kubernetes(pod).deleteShop().revert("--namespace=shop", "--exclude=pvc");
  expect([exit, created.filter((key) => key.includes("web"))]).toEqual([
    0,
    ["deployments/shop/web", "replicasets/shop/web-1"],
  ]);
  expect((await new Kubernetes(pod).deleteShop().revert("--namespace=shop")).created).toContain("pods/shop/web-1-a");
});

test.each([[[]], [["--from=night.db"]]])(
  "any object that a finalizer holds is a loss, with what it owned %j",
  async (from) => {
    const cluster = new Kubernetes();
    cluster.snapshot = cluster.store.snapshot();
    cluster.write({ "deployments/shop/web": object("Deployment", "web", terminating) }).remove(/web-1/);
    const [entry, ...others] = await cluster.deletions(...from);
    expect([entry?.summary, others]).toEqual(["Deployment web in shop", []]);
    const { exit, created } = await cluster.revert(...entry!.words);
    expect([exit, created.length, cluster.value("deployments/shop/web")]).toEqual([0, 2, SHOP["deployments/shop/web"]]);
    expect(await cluster.deletions(...from)).toEqual([]);
  },
);

test("a claim that has been terminating since before a compaction is listed, and taken back", async () => {
  const key = "persistentvolumeclaims/shop/data";
  const cluster = new Kubernetes()
    .write({ [key]: object("PersistentVolumeClaim", "data", terminating) })
    .write(SETTINGS);
  cluster.store.compactRevision = cluster.store.revision;
  const [entry] = await cluster.deletions();
  expect([entry?.summary, (await cluster.revert(...entry!.words)).exit]).toEqual(["claim data in shop", 0]);
  expect(cluster.value(key)).not.toContain("deletionTimestamp");
});

test("a deletion of several objects that a compaction has cut in two says so", async () => {
  const cluster = new Kubernetes({ ...SETTINGS, ...OTHER }).remove(/shop\/settings/);
  cluster.store.compactRevision = cluster.store.revision;
  const [entry] = await cluster.remove(/other\/settings/).deletions();
  expect((await cluster.revert(...entry!.words)).err).toContain("may have been cut off");
});

test.each([
  ["-n", "shop", "--object=cm/settings"],
  ["/registry/configmaps/shop/settings", "--rev=2"],
  ["--deletion=3"],
])("revert %s says to save the history before it says to wait for a namespace", async (...words) => {
  const cluster = new Kubernetes(SETTINGS).remove(/settings/);
  for (let count = 0; count < 40; count++) cluster.write({ "ranges/other": `${count}` });
  cluster.write({ "namespaces/shop": object("Namespace", "shop", terminating) });
  expect(await cluster.refusal(...words)).toMatch(/snapshot save.*wait until/s);
});

test.each([[[]], [["--from=night.db"]]])(
  "a record of Helm is routine only if an upgrade has pruned it %j",
  async (from) => {
    const record = (version: number) => {
      const name = `sh.helm.release.v1.web.v${version}`;
      return { [`secrets/shop/${name}`]: object("Secret", name) };
    };
    const cluster = new Kubernetes({ ...record(1), ...record(2), ...record(3) });
    cluster.snapshot = cluster.store.snapshot();
    cluster.remove(/web.v1$/).write(record(4));
    expect(await summaries(cluster, ...from)).toEqual([]);
    cluster.snapshot = cluster.store.snapshot();
    for (const pattern of [/web.v2$/, /web.v3$/, /web.v4$/]) cluster.remove(pattern);
    expect(await summaries(cluster, ...from)).toEqual(["3 Secrets in shop"]);
    expect(await summaries(cluster.write(record(4)), ...from)).toEqual(["3 Secrets in shop"]);
  },
);

test("--replace of an object that was only overwritten asks for a revision", async () => {
  const cluster = new Kubernetes(SETTINGS).write({
    "configmaps/shop/settings": object("ConfigMap", "settings", { data: { a: "1" } }),
  });
  expect(await cluster.refusal("-n", "shop", "--object=cm/settings", "--replace=cm/settings")).toContain("add --rev");
});

test.each([
  "--deletion=3 --replace=pv",
  "--deletion=3:persistentvolumes --from=night.db --replace=pv",
  "--object=pv/disk --replace=pv/disk",
  "--object=pv/disk --replace=pv/disk --from=night.db",
  `/registry/${DISK} --rev=2`,
  "--prefix /registry/ --from=night.db",
])("revert %s keeps the current content of a terminating object", async (line) => {
  const cluster = new Kubernetes({ [DISK]: withPolicy("Delete") });
  cluster.snapshot = cluster.store.snapshot();
  cluster.write({ [DISK]: marked(withPolicy("Delete")) }).write({ [DISK]: marked(withPolicy("Retain", "moved")) });
  const { exit, err } = await cluster.revert(...line.split(" "));
  expect([exit, cluster.value(DISK)], err).toEqual([0, withPolicy("Retain", "moved")]);
});

test("taking a deletion back keeps an edit that is made during the run, also if the command is repeated", async () => {
  const cluster = new Kubernetes({ [DISK]: withPolicy("Delete") }).write({ [DISK]: marked(withPolicy("Delete")) });
  const [{ answers, watch }, [entry]] = [cluster.store, await cluster.deletions()];
  let isEdited = false;
  const Txn: (typeof answers)[string] = (request, options) => {
    if (!isEdited && (request as TxnRequest).compare?.length) {
      cluster.write({ [DISK]: marked(withPolicy("Retain")) });
      isEdited = true;
    }
    return answers["Txn"]?.(request, options);
  };
  for (const out of ["1 key put, 0 keys deleted\n", "0 keys put, 0 keys deleted\n"]) {
    const outcome = await etcdctl(["revert", ...entry!.words], { answers: { ...answers, Txn }, watch });
    expect([outcome.exit, outcome.out, cluster.value(DISK)]).toEqual([0, out, withPolicy("Retain")]);
  }
});

test("an existing volume gets back the policy Delete only if it has its claim", async () => {
  const retained = () => new Kubernetes({ [DISK]: withPolicy("Delete") }).write({ [DISK]: withPolicy("Retain") });
  const words = ["--object=pv/disk", "--replace=pv/disk", "--rev=2"];
  expect(
    await retained()
      .remove(/claims/)
      .refusal(...words),
  ).toContain("its disk would be deleted");
  expect((await retained().revert(...words)).exit).toBe(0);
});

const OWNED = ownedBy("Toy", "toy").metadata;
test.each<[key: string, kind: string, old: object, now: object, isBack: boolean]>([
  ["configmaps/shop/same", "ConfigMap", {}, {}, true],
  ["configmaps/shop/edited", "ConfigMap", {}, { labels: { a: "b" } }, false],
  ["configmaps/shop/kube-root-ca.crt", "ConfigMap", {}, { labels: { a: "b" } }, true],
  ["configmaps/shop/owned", "ConfigMap", OWNED, { ...OWNED, labels: { a: "b" } }, true],
  ["configmaps/shop/by-hand", "ConfigMap", OWNED, { labels: { a: "b" } }, false],
  ["secrets/shop/owned", "Secret", OWNED, { ...OWNED, labels: { a: "b" } }, false],
  ["serviceaccounts/shop/app", "ServiceAccount", {}, {}, false],
  ["serviceaccounts/shop/default", "ServiceAccount", {}, {}, false],
  ["namespaces/labelled", "Namespace", { labels: { a: "b" } }, { labels: { a: "b", c: "d" } }, true],
])("the list and the verdict agree on whether a new %s is back", async (key, kind, old, now, isBack) => {
  const made = (uid: string, more: object) => ({ [key]: object(kind, "it", { metadata: { uid, ...more } }) });
  const cluster = new Kubernetes(made("old", old));
  cluster.snapshot = cluster.store.snapshot();
  cluster.write({ [key]: undefined }).write(made("new", now));
  for (const from of [[], ["--from=night.db"]]) {
    const { exit } = await cluster.revert("--deletion=3", ...from);
    expect([exit, (await cluster.deletions(...from)).length]).toEqual(isBack ? [0, 0] : [1, 1]);
  }
  const { exit, err } = await cluster.revert("--deletion=3", `--replace=/registry/${key}`);
  expect([exit, await cluster.deletions(), err.includes("Restart the Pods")]).toEqual([0, [], kind !== "Namespace"]);
});

test("an object that was terminating before its namespace does not keep the entry listed", async () => {
  const cluster = new Kubernetes(SETTINGS).write({
    "configmaps/shop/settings": marked(object("ConfigMap", "settings")),
  });
  const [entry] = await cluster.deleteShop().deletions();
  expect([(await cluster.revert(...entry!.words)).exit, await cluster.deletions()]).toEqual([0, []]);
});

test.each([
  ["as it was before the uninstallation", "deployed", []],
  ["with another value", "new", ["Helm release web in shop: 1 ConfigMap"]],
])("an encrypted record of Helm that comes back first, %s", async (_, state, listed) => {
  const record = (text: string) => ({ "secrets/shop/sh.helm.release.v1.web.v1": `k8s:enc:aescbc:v1:key1:${text}` });
  const annotations = { "meta.helm.sh/release-name": "web", "meta.helm.sh/release-namespace": "shop" };
  const installed = { "configmaps/shop/settings": object("ConfigMap", "settings", { metadata: { annotations } }) };
  const cluster = new Kubernetes({ ...installed, ...record("deployed") }).write(record("uninstalling"));
  cluster.remove(/settings/).remove(/helm/);
  cluster.write(record(state)).write(installed);
  expect(await summaries(cluster)).toEqual(listed);
  expect(await summaries(cluster.write(record("superseded")))).toEqual(listed);
});

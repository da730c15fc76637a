// @module-tag slow
import { createCipheriv, createDecipheriv } from "node:crypto";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterAll, expect, test, vi } from "vitest";
import { etcdctl } from "../../testing/harness.ts";
import {
  DEFINITION,
  definition,
  Kubernetes,
  object,
  SHOP,
  service,
  terminating,
  type Values,
  volume,
} from "../../testing/kubernetes.ts";

// No controller waits for the pauses between stages.
vi.mock("node:timers/promises", async (original) => {
  const timers = await original<typeof import("node:timers/promises")>();
  return { ...timers, setTimeout: (ms: number, ...rest: []) => timers.setTimeout(ms === 1000 ? 0 : ms, ...rest) };
});

const folder = fs.mkdtempSync(path.join(os.tmpdir(), "etcdctl-rescue-"));
afterAll(() => fs.rmSync(folder, { recursive: true }));

test.for(["/registry", "/some/where"])(
  "revert --namespace writes exactly that namespace under %s, owners first and the Namespace last",
  async (prefix) => {
    const others = { "configmaps/shop-db/a": object("ConfigMap", "a"), "example.com/shop/b": object("Toy", "b") };
    const cluster = new Kubernetes(others, prefix).deleteShop().remove(/shop-db|shop\/b/);
    const { revision } = cluster.store;
    const { exit, err, created } = await cluster.revert("--namespace=shop");
    expect(exit, err).toBe(0);
    expect(err).toContain("Restoring namespaces/shop as of revision 2, just before its deletion began.\n");
    expect(created).toEqual([
      "services/specs/shop/door",
      ...["deployments/shop/web", "example.com/toys/shop/toy", "persistentvolumeclaims/shop/data"],
      ...["configmaps/shop/made", "replicasets/shop/web-1", "pods/shop/web-1-a", "namespaces/shop"],
    ]);
    for (const [key, value] of Object.entries(SHOP)) if (created.includes(key)) expect(cluster.value(key)).toBe(value);
    // One revision for each object, and one for the node port.
    expect(cluster.store.revision).toBe(revision + created.length + 1);
    expect((await cluster.revert("--namespace=shop")).out).toBe("0 keys put, 0 keys deleted\n");
  },
);

test("revert --namespace refuses a moment at which the namespace was terminating, and one that still is", async () => {
  const cluster = new Kubernetes().deleteShop();
  expect(await cluster.refusal("--namespace=shop", "--rev=4")).toContain("was terminating or gone at revision 4");
  expect(await cluster.refusal("--prefix", "/registry/", "--rev=3")).toContain("use --namespace shop");
  cluster.store.compactRevision = 4;
  expect(await cluster.refusal("--namespace=shop")).toMatch(/already terminating .* use --from/);
  cluster.write({ "namespaces/shop": object("Namespace", "shop", terminating) });
  expect(await cluster.refusal("--namespace=shop")).toContain("is still terminating");
  expect(await cluster.refusal("--namespace=shpo")).toContain("namespaces/shpo is not in the cluster's history");
});

test.for<[string, Values, RegExp, string]>([
  [
    "a node port",
    { "services/specs/x/y": service("y", { ports: [{ nodePort: 30009 }] }) },
    /30009 .* services\/y in x/,
    "svc/door",
  ],
  ["a health port", { "services/specs/x/y": service("y", { healthCheckNodePort: 30009 }) }, /port 30009/, "services"],
  [
    "an address",
    { "services/specs/x/y": service("y", { clusterIPs: ["10.96.0.9"] }) },
    /address 10.96.0.9/,
    "Service/door",
  ],
  ["a missing volume", { "persistentvolumes/disk": undefined }, /volume disk of .*data in shop is gone/, "pvc/data"],
  ["a bound volume", { "persistentvolumes/disk": volume("other") }, /bound to another claim, shop\/other/, "pvc"],
  ["a missing CRD", { [DEFINITION]: undefined }, /toys.example.com of toys.example.com\/toy is missing/, "toy"],
  ["a removed version", { [DEFINITION]: definition("v2") }, /no longer has the version v1/, "toys.example.com"],
])("revert refuses because of %s, until the object is excluded", async ([, since, message, excluded]) => {
  const cluster = new Kubernetes().deleteShop().write(since);
  expect(await cluster.refusal("--namespace=shop")).toMatch(message);
  expect(await cluster.refusal("--namespace=shop", "--dry-run")).toContain("--exclude");
  if (!Object.values(since).includes(undefined)) {
    expect(await cluster.refusal("--prefix", "/registry/", "--rev=2", "--keep-existing")).toMatch(message);
  }
  const { exit, created } = await cluster.revert("--namespace=shop", `--exclude=${excluded}`);
  expect([exit, created.length]).toEqual([0, excluded.startsWith("toy") ? 6 : 7]);
});

test("revert reserves ports and addresses, also if another Service gets a port at the same time", async () => {
  const range = (range: string, data: string) => object("RangeAllocation", "", { range, data });
  const cluster = new Kubernetes({
    "ipaddresses/10.96.0.1": object("IPAddress", "10.96.0.1"),
    "ranges/serviceips": range("10.96.0.0/16", ""),
    "ranges/secondaryserviceips": range("fd00::/108", ""),
    "services/specs/shop/six": service("six", { clusterIPs: ["fd00::3"] }),
  }).deleteShop();
  cluster.store.beforeWrite = () => {
    cluster.store.beforeWrite = () => {};
    cluster.write({ "ranges/servicenodeports": range("30000-32767", "Aw==") });
  };
  expect((await cluster.revert("--namespace=shop")).exit).toBe(0);
  const bits = (name: string) =>
    Buffer.from(JSON.parse(`${cluster.value(`ranges/${name}`)}`).data, "base64").toString("hex");
  expect(["servicenodeports", "serviceips", "secondaryserviceips"].map(bits)).toEqual(["0203", "0100", "04"]);
  expect(JSON.parse(`${cluster.value("ipaddresses/10.96.0.9")}`).spec.parentRef).toMatchObject({ name: "door" });
});

test.for([["--namespace=shop"], ["--namespace=shop", "--object=deploy/web"]])(
  "revert fails at any write, and a second run completes it: %#",
  async (words) => {
    const damaged = () => (words.length === 1 ? new Kubernetes().deleteShop() : new Kubernetes().remove(/web/));
    const whole = damaged();
    const writes = -whole.store.revision + (await whole.revert(...words).then(() => whole.store.revision));
    expect(whole.value("pods/shop/web-1-a")).toBe(SHOP["pods/shop/web-1-a"]);
    for (let cut = 0; cut < writes; cut++) {
      const cluster = damaged();
      let count = 0;
      cluster.store.beforeWrite = () => {
        if (count++ === cut) throw new Error("the connection is lost");
      };
      expect((await cluster.revert(...words)).exit).toBe(1);
      expect((await cluster.revert(...words)).exit).toBe(0);
      expect(cluster.store.values).toEqual(whole.store.values);
    }
  },
);

test("revert --object writes dependents first, and never one whose owner is missing", async () => {
  const cluster = new Kubernetes().remove(/web|made|toys\/shop/);
  cluster.store.afterWrite = () => {
    if (!cluster.value("deployments/shop/web"))
      expect(Object.values(cluster.store.values).join()).not.toContain("owner");
  };
  expect(await cluster.refusal("--namespace=shop", "--object=rs/web-1")).toContain("--object Deployment/web");
  expect(await cluster.refusal("/registry/pods/shop/web-1-a", "--rev=2")).toContain("the owner ReplicaSet/web-1");
  const { created } = await cluster.revert("--namespace=shop", "--object=deployments.apps/web");
  expect(created).toEqual(["pods/shop/web-1-a", "replicasets/shop/web-1", "deployments/shop/web"]);
  expect((await cluster.revert("--namespace=shop", "--object=ty/toy")).created).toHaveLength(2);
  cluster.remove(/customresourcedefinitions/);
  expect((await cluster.revert("--object=crd/toys.example.com")).created).toEqual([DEFINITION]);
});

test("revert keeps what was made since in a new namespace of the same name, and leaves out its old dependents", async () => {
  const again = { metadata: { uid: "new" } };
  const cluster = new Kubernetes().deleteShop();
  cluster.write({
    "namespaces/shop": object("Namespace", "shop", again),
    "deployments/shop/web": object("Deployment", "web", again),
  });
  const { exit, err, created } = await cluster.revert("--namespace=shop");
  expect([exit, created.filter((key) => key.includes("web")), created.length]).toEqual([0, [], 4]);
  expect(err).toContain("2 replaced by new ones that serve as well: deployments/web in shop, namespaces/shop\n");
  expect(err).toContain("their owners are gone: replicasets/web-1, pods/web-1-a\n");
});

test("the undo of a rescue deletes only its own keys, although others write meanwhile and the history is compacted", async () => {
  const cluster = new Kubernetes().deleteShop();
  let count = 0;
  cluster.store.afterWrite = () => {
    if (++count === 4) cluster.write({ "configmaps/shop/theirs": object("ConfigMap", "theirs"), "pods/x/y": "z" });
  };
  const { err, created } = await cluster.revert("--namespace=shop");
  const kept = cluster.keys.filter((key) => !created.includes(key) || /theirs|x\/y/.test(key));
  cluster.store.compactRevision = cluster.store.revision;
  cluster.store.afterWrite = () => {
    if (cluster.value("deployments/shop/web"))
      cluster.write({ "deployments/shop/web": object("Deployment", `${count++}`) });
  };
  const [, words = ""] = /To undo.*: etcdctl \S+ revert (.*)\n/.exec(err) ?? [];
  expect((await cluster.revert(...words.split(" "))).exit).toBe(0);
  expect(cluster.keys).toEqual(kept);
});

test("revert asks which cluster is meant if the store holds several", async () => {
  const cluster = new Kubernetes().deleteShop();
  cluster.store.write({ "/other/namespaces/default": object("Namespace", "default") });
  expect(await cluster.refusal("--namespace=shop")).toContain("under /other, /registry: choose one with --etcd-prefix");
  expect((await cluster.revert("--namespace=shop", "--etcd-prefix=registry/")).created).toHaveLength(8);
});

const SECRET = object("Secret", "login", {
  data: { password: "c2VzYW1l" },
  metadata: { annotations: { copy: "c2VzYW1l" } },
});
const secretOf = (name: string) => Buffer.alloc(32, name);
const IV = Buffer.alloc(16);

function encrypted(name: string, secret = secretOf(name)): Buffer {
  const cipher = createCipheriv("aes-256-cbc", secret, IV);
  return Buffer.concat([Buffer.from(`k8s:enc:aescbc:v1:${name}:`), IV, cipher.update(SECRET), cipher.final()]);
}

function configFlag(...names: string[]): string {
  const keys = names.map((name) => ({ name, secret: secretOf(name).toString("base64") }));
  const resources = ["widgets", "secrets"].map((each) => ({ resources: [each], providers: [{ aescbc: { keys } }] }));
  const file = path.join(folder, names.join("-"));
  fs.writeFileSync(file, JSON.stringify({ kind: "EncryptionConfiguration", resources }));
  return `--encryption-config=${file}`;
}

test.for([["--namespace=shop"], ["/registry/secrets/shop/login", "--rev=2"]])(
  "revert %s refuses a Secret under a retired key, and encrypts it again if it has both keys",
  async (words) => {
    const cluster = new Kubernetes({ "secrets/shop/login": encrypted("old") }).deleteShop();
    cluster.write({ "secrets/default/other": encrypted("new") });
    expect(await cluster.refusal(...words)).toMatch(/secrets\/login: .*aescbc:v1:old.* --encryption-config/);
    expect(await cluster.refusal(...words, configFlag("new"))).toContain("add the key of that time");
    for (const outdated of [configFlag("old"), configFlag("old", "new")]) {
      expect(await cluster.refusal(...words, outdated)).toContain("pass the API server's current file");
    }
    expect((await cluster.revert(...words, configFlag("new", "old"))).exit).toBe(0);
    const [label, body = ""] = `${cluster.value("secrets/shop/login")}`.split(/(?<=^k8s:enc:aescbc:v1:\w+:)/);
    const bytes = Buffer.from(body, "latin1");
    const cipher = createDecipheriv("aes-256-cbc", secretOf("new"), bytes.subarray(0, 16));
    expect([label, `${cipher.update(bytes.subarray(16))}${cipher.final()}`]).toEqual([
      "k8s:enc:aescbc:v1:new:",
      SECRET,
    ]);
    expect((await cluster.revert(...words, configFlag("new", "old"))).out).toBe("0 keys put, 0 keys deleted\n");
  },
);

test("a Secret that revert has restored with its key counts as restored without that key", async () => {
  const cluster = new Kubernetes({ "secrets/shop/login": encrypted("new"), "secrets/x/y": encrypted("new") });
  const [entry] = await cluster.remove(/login/).deletions();
  expect((await cluster.revert(...entry!.words, configFlag("new"))).exit).toBe(0);
  expect(await cluster.deletions()).toEqual([]);
});

test("revert keeps the cluster's key if the file is ahead of the API server", async () => {
  const cluster = new Kubernetes({ "secrets/shop/login": encrypted("old"), "secrets/x/y": encrypted("old") });
  const { exit, err } = await cluster.deleteShop().revert("--namespace=shop", configFlag("new", "old"));
  expect([exit, err]).toEqual([0, expect.stringContaining("last used the key aescbc:v1:old, as this command does")]);
  expect(`${cluster.value("secrets/shop/login")}`).toMatch(/^k8s:enc:aescbc:v1:old:/);
});

test("revert refuses a plain Secret where all are encrypted, and a key of which only the name is current", async () => {
  const plain = new Kubernetes({ "secrets/shop/login": SECRET, "secrets/x/y": encrypted("new") }).deleteShop();
  expect(await plain.refusal("--namespace=shop")).toContain("stored with no encryption");
  const renamed = new Kubernetes({
    "secrets/shop/login": encrypted("old"),
    "secrets/x/y": encrypted("old", secretOf("z")),
  });
  expect(await renamed.deleteShop().refusal("--namespace=shop", configFlag("old"))).toContain("current file");
});

test("revert writes a value of KMS unchanged, and says so in one line", async () => {
  const value = "k8s:enc:kms:v2:vault:sealed";
  const cluster = new Kubernetes({ "secrets/shop/login": value, "secrets/x/y": value }).deleteShop();
  const { exit, err, created } = await cluster.revert("--namespace=shop");
  expect([exit, cluster.value("secrets/shop/login"), created.at(-2)]).toEqual([0, value, "secrets/shop/login"]);
  expect(err).toContain("Warning: secrets/login: encrypted with kms:v2:vault, so neither read nor checked");
});

test.for(["simple", "json", "yaml"])("no preview with -w %s has the data of a Secret", async (format) => {
  const changed = object("Secret", "login", { data: { password: "b3RoZXI=" } });
  const cluster = new Kubernetes({ "secrets/shop/login": SECRET, "secrets/shop/text": SECRET });
  cluster.write({ "secrets/shop/login": changed, "secrets/shop/text": "text" });
  const { exit, out } = await cluster.revert("--prefix", "/registry/secrets/", "--rev=2", "--dry-run", "-w", format);
  expect(exit).toBe(0);
  for (const text of ["c2VzYW1l", "b3RoZXI", btoa(SECRET), btoa(changed)]) expect(out).not.toContain(text);
  if (format === "simple") expect(out).toMatch(/- data.password: "hidden \w+"\n {2}\+ data.password: "hidden \w+"/);
});

test.for([
  ["--namespace=shop", "/registry/"],
  ["--namespace="],
  ["--namespace=a/b"],
  ["--object=web"],
  ["--namespace=shop", "--exclude=pvc/dtaa"],
  ["--namespace=shop", "--undo=7"],
  ["--undo=7-8", "--rev=2"],
])("revert refuses wrong arguments: %#", async (words) => {
  const { exit, created } = await new Kubernetes().deleteShop().revert(...words);
  expect([exit, created]).toEqual([128, []]);
});

test.each([
  ["object", "cm/a", "cm/b"],
  ["namespace", "shop", "mail"],
  ["undo", "5-6", "8-9"],
])("revert refuses a second --%s instead of dropping the first", async (name, first, second) => {
  expect(await etcdctl(["revert", `--${name}`, first, `--${name}`, second])).toMatchObject({
    exit: 128,
    err: `Error: --${name} takes one value: run the command once for each\n`,
    calls: [],
  });
});

test("revert finds the prefix of a tenant's control plane, and checks the objects there", async () => {
  const cluster = new Kubernetes({}, "/tenants/a").remove(/toys/);
  cluster.store.readable = ["/tenants/a/"];
  expect(await cluster.refusal("/tenants/a/example.com/toys/shop/toy", "--rev=2")).toContain("is missing");
  cluster.remove(/deployments/);
  const { exit, err, created } = await cluster.revert("/tenants/a/deployments/shop/web", "--rev=2");
  expect([exit, created], err).toEqual([0, ["deployments/shop/web"]]);
  expect(err).not.toContain("without checks");
});

test("revert warns and writes if the user may not read what the checks need, unless a flag depends on them", async () => {
  const cluster = new Kubernetes().remove(/deployments/);
  cluster.store.readable = ["/registry/deployments/"];
  const words = ["--prefix", "/registry/deployments/", "--rev=2"];
  expect(await cluster.refusal(...words, "--exclude=deployment/web")).toContain("permission denied");
  const { exit, err, created } = await cluster.revert(...words);
  expect([exit, created], err).toEqual([0, ["deployments/shop/web"]]);
  expect(err).toContain("Warning: the Kubernetes objects are written without checks");
});

test("revert takes JSON without a UID for another program's, and --skip-checks writes any object", async () => {
  const foreign = JSON.stringify({ apiVersion: "a.b/v1", kind: "Route", metadata: { name: "x" } });
  const cluster = new Kubernetes({ "a.b/routes/x": foreign }).remove(/routes|toys|deployments/);
  expect((await cluster.revert("--prefix", "/registry/a.b/", "--rev=2")).created).toEqual(["a.b/routes/x"]);
  const words = ["/registry/example.com/toys/shop/toy", "--rev=2"];
  expect(await cluster.refusal(...words)).toContain("is missing");
  expect(await cluster.refusal(...words, "--skip-checks", "--exclude=toy")).toContain("--skip-checks and --exclude");
  expect((await cluster.revert(...words, "--skip-checks")).created).toEqual(["example.com/toys/shop/toy"]);
});

test.for([["--namespace=shop"], ["/registry/secrets/shop/login"]])(
  "revert %s writes a value that it cannot open only into the cluster that it comes from",
  async (words) => {
    const label = "2026-01-05T14:03:00+01:00";
    const secrets = (secret: Buffer<ArrayBuffer>) => ({
      "secrets/shop/login": encrypted(label, secret),
      "secrets/x/y": encrypted(label, secret),
    });
    const uid = (uid: string) => ({ "namespaces/default": object("Namespace", "default", { metadata: { uid } }) });
    const cluster = new Kubernetes({ ...secrets(secretOf("a")), ...uid("east") }).deleteShop();
    cluster.other = new Kubernetes({ ...secrets(secretOf("b")), ...uid("west") }).store;
    expect(await cluster.refusal(...words, "--from=other.db")).toContain(
      `encrypted with aescbc:v1:${label} in another cluster`,
    );
    cluster.other = new Kubernetes({ ...secrets(secretOf("a")), ...uid("east") }).store;
    const { exit, err, created } = await cluster.revert(...words, "--from=other.db");
    expect([exit, created], err).toEqual([0, expect.arrayContaining(["secrets/shop/login"])]);
  },
);

/**
 * The files that every script starts with. Release 0.1.0 wrote them, and the transcripts depend on their bytes.
 *
 * - `backup`: a repository of an application's settings and a small Kubernetes cluster, with some accidents.
 * - `before.db`, `s.db`: snapshots of that cluster before and after the accidents.
 * - `sealed`: an encrypted repository of the same cluster, and its private key `key.txt`.
 * - `weekly`: a repository of 14 months, in which most days have no base snapshot.
 * - `wiped`: a repository with two chains.
 * - `encryption.yaml`: the API server's encryption configuration.
 */
import { execFileSync } from "node:child_process";
import { createCipheriv } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { type Client, connect, deleteOp, putOp } from "@etcd-ts/client";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { Backup, ShiftedClock } from "../../e2e/backup/harness.ts";
import { Member, must, repoRoot, temporaryFolder, until } from "../../e2e/harness/processes.ts";
import { TRANSCRIPTS } from "./transcript.ts";

export const INPUTS = path.join(TRANSCRIPTS, "inputs.tar.gz");

const START_MS = Date.parse("2025-06-04T12:00:00Z");
const HOUR_MS = 3_600_000;
const SECRET = Buffer.alloc(32, 7);
const TEN_YEARS_SECONDS = 315_360_000;
const LEASE = 0x694d_5a7e_0000_0001n;

function object(kind: string, name: string, { metadata = {}, ...rest }: Record<string, unknown> = {}): string {
  const apiVersion = { Deployment: "apps/v1", ReplicaSet: "apps/v1" }[kind] ?? "v1";
  const own = { name, uid: `uid-${name}`, creationTimestamp: "2025-06-01T00:00:00Z" };
  return JSON.stringify({ apiVersion, kind, metadata: { ...own, ...(metadata as object) }, ...rest });
}

const inShop = (kind: string, name: string, rest: object, owner?: readonly [kind: string, name: string]): string => {
  const ownerReferences = owner && [{ apiVersion: "apps/v1", kind: owner[0], name: owner[1], uid: `uid-${owner[1]}` }];
  return object(kind, name, { metadata: { namespace: "shop", ownerReferences }, ...rest });
};

function encrypted(plain: string): Buffer {
  const nonce = Buffer.alloc(16, 1);
  const cipher = createCipheriv("aes-256-cbc", SECRET, nonce);
  return Buffer.concat([Buffer.from("k8s:enc:aescbc:v1:key1:"), nonce, cipher.update(plain), cipher.final()]);
}

async function fill(client: Client): Promise<void> {
  const recorded = fs.readFileSync(path.join(repoRoot, "packages/kubernetes/src/testdata/recorded.jsonl"), "utf8");
  const values = {
    "/config/app": '{"replicas": 2, "image": "shop:1.0", "db": {"host": "db1", "pool": 10}}',
    "/config/color": "blue",
    "/config/motd": "Grüße\nsecond line\n",
    "/config/empty": "",
    "/config/flags/search": "on",
    "/config/flags/checkout": "off",
    "/certs/ca.der": Buffer.from("3082010aff00fe", "hex"),
    "/registry/namespaces/default": object("Namespace", "default"),
    "/registry/namespaces/shop": object("Namespace", "shop"),
    "/registry/deployments/shop/web": inShop("Deployment", "web", { spec: { replicas: 2 } }),
    "/registry/replicasets/shop/web-1": inShop("ReplicaSet", "web-1", { spec: { replicas: 2 } }, ["Deployment", "web"]),
    "/registry/configmaps/shop/site": inShop("ConfigMap", "site", { data: { title: "Shop", open: "yes" } }),
    "/registry/secrets/shop/login": encrypted(inShop("Secret", "login", { data: { password: "bWFkZS11cA==" } })),
    "/registry/secrets/default/token": encrypted(object("Secret", "token", { data: { token: "bWFkZS11cA==" } })),
    "/registry/vaults/default/sealed": "k8s:enc:kms:v2:vault:sealed",
    "/registry/jobs/default/pi": Buffer.from(JSON.parse(recorded.split("\n")[0]!).value, "base64"),
    "/registry/mesh.example/routes/main": '{"kind": "Route", "apiVersion": "mesh.example/v1", "to": "web"}',
    "/tenant/namespaces/default": object("Namespace", "default"),
    "/tenant/configmaps/default/app": object("ConfigMap", "app", { metadata: { namespace: "default" } }),
  };
  for (const [key, value] of Object.entries(values)) await client.put(key, value);
  await client.lease.grant(TEN_YEARS_SECONDS, { id: LEASE });
  await client.put("/services/web/1", "10.0.0.7:8080", { lease: LEASE });
}

/** Starts at revision 21. */
async function causeAccidents(client: Client): Promise<void> {
  await client.put("/config/app", '{"replicas": 3, "image": "shop:1.1", "db": {"host": "db1", "pool": 10}}');
  await client.put("/config/app", '{"replicas": 3, "image": "shop:1.1", "db": {"host": "db2"}}');
  await client.put("/config/motd", "Grüße\nanother line\n");
  await client.kv
    .txn()
    .then(putOp("/config/color", "red"), putOp("/config/new", "1"), deleteOp("/config/empty"))
    .commit();
  await client.deleteAll("/config/flags/");
  await client.delete("/tenant/configmaps/default/app");
  await client.delete("/registry/mesh.example/routes/main");
  const terminating = { metadata: { deletionTimestamp: "2025-06-04T12:00:00Z" } };
  await client.put("/registry/namespaces/shop", object("Namespace", "shop", terminating));
  for (const kind of ["configmaps", "deployments", "replicasets", "secrets"])
    await client.deleteAll(`/registry/${kind}/shop/`);
  await client.delete("/registry/namespaces/shop");
}

/** @param bin the programs of release 0.1.0 */
export async function writeInputs(bin: string): Promise<void> {
  using folder = temporaryFolder("inputs");
  const cwd = path.join(folder.path, "inputs");
  fs.mkdirSync(cwd);
  const clock = new ShiftedClock(folder.path);
  const setClock = (ms: number): void => clock.step(ms - clock.now());
  const start = (name: string): Promise<Member> => Member.start({ bin, dataDir: path.join(folder.path, name) });
  const ctl = ({ endpoint }: Member, line: string): Promise<string> =>
    must("etcdctl", ["--endpoints", endpoint, ...line.split(" ")], { bin, cwd, env: clock.env });

  await using member = await start("shop");
  await using client = await connect({ endpoints: member.endpoint });
  await fill(client);
  await ctl(member, "snapshot save before.db");
  const identity = await generateIdentity();
  fs.writeFileSync(path.join(cwd, "key.txt"), `${identity}\n`);
  const sealed = `backup run sealed --once --recipient ${await identityToRecipient(identity)}`;
  setClock(START_MS - HOUR_MS);
  await ctl(member, sealed);
  setClock(START_MS - 10_000);
  await using backup = new Backup([path.join(cwd, "backup"), "--endpoints", member.endpoint], clock.env, bin);
  await backup.logs("saved the base");
  await until("the accidents are due", () => clock.now() > START_MS + 1000);
  await causeAccidents(client);
  await until("the backup has some quiet seconds", () => clock.now() > START_MS + 5000);
  await backup.end("SIGTERM");
  await ctl(member, sealed);
  await ctl(member, "snapshot save s.db");

  await using old = await start("weekly");
  for (const days of [430, 200, 75, 40, 19, 11, 3, 2, 1, 0.2, 0]) {
    setClock(START_MS - days * 24 * HOUR_MS);
    await ctl(old, `put age ${days}`);
    await ctl(old, "backup run weekly --once --base-interval=168h");
  }
  await ctl(old, "backup run wiped --once");
  await using empty = await start("wiped");
  setClock(START_MS + HOUR_MS / 2);
  await ctl(empty, "put age new");
  await ctl(empty, "backup run wiped --once");

  const providers = [{ aescbc: { keys: [{ name: "key1", secret: SECRET.toString("base64") }] } }, { identity: {} }];
  const configuration = { kind: "EncryptionConfiguration", resources: [{ resources: ["secrets"], providers }] };
  fs.writeFileSync(path.join(cwd, "encryption.yaml"), JSON.stringify(configuration));
  execFileSync("tar", ["-czf", INPUTS, ...fs.readdirSync(cwd)], { cwd });
}

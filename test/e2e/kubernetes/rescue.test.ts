/**
 * Brings deleted objects back under a real control plane of Kubernetes, on the real etcd. The tests share it, and build
 * on each other. ETCD_TS_RESCUE_OBJECTS sets the number of objects that a custom resource owns.
 */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { type Client, connect } from "@etcd-ts/client";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Backup, storedRevision, tools } from "../backup/harness.ts";
import { cleanEnvironment, Member, must, realBin, run, temporaryFolder, until } from "../harness/processes.ts";
import { ControlPlane, hasKubernetes } from "./control-plane.ts";

const OWNED = Number(process.env["ETCD_TS_RESCUE_OBJECTS"] ?? 20);
const KINDS = "deploy,rs,sts,controllerrevisions,job,pod,svc,endpointslices,cm,secret,sa,pvc,shelves";

const DEFINITION = {
  apiVersion: "apiextensions.k8s.io/v1",
  kind: "CustomResourceDefinition",
  metadata: { name: "shelves.example.com" },
  spec: {
    group: "example.com",
    scope: "Namespaced",
    names: { plural: "shelves", kind: "Shelf" },
    versions: [{ name: "v1", served: true, storage: true, schema: { openAPIV3Schema: { type: "object" } } }],
  },
};

describe.skipIf(!realBin || !hasKubernetes)("under a control plane of Kubernetes", () => {
  let folder: ReturnType<typeof temporaryFolder>;
  let etcd: Member;
  let client: Client;
  let backup: Backup;
  let plane: ControlPlane;
  let env: Record<string, string>;
  /** The objects of the namespace before any accident. */
  let original: string[];

  const inFolder = (name: string) => path.join(folder.path, name);
  const kubectl = (...args: string[]) => plane.kubectl(["--namespace=store", ...args]);
  const create = (...items: object[]) =>
    plane.kubectl(["create", "-f", "-"], JSON.stringify({ apiVersion: "v1", kind: "List", items }));
  const field = (object: string, name: string) => kubectl("get", object, "-o", `jsonpath={${name}}`);
  const keyFlag = () => `--encryption-config=${inFolder("encryption.json")}`;
  const fromBackup = () => ["revert", "--namespace=store", `--from=${inFolder("repository")}`, keyFlag()];
  const ctl = (...args: string[]) => run("etcdctl", args, { bin: tools, env });

  /** Returns a line for each object, with its UID and those of its owners. */
  async function objects(): Promise<string[]> {
    const line = '{.kind}/{.metadata.name} {.metadata.uid} {.metadata.ownerReferences[*].uid}{"\\n"}';
    return (await kubectl("get", KINDS, "-o", `jsonpath={range .items[*]}${line}{end}`)).trim().split("\n").sort();
  }

  /** Leaves the past only in the backup. */
  async function compact(): Promise<void> {
    const revision = JSON.parse((await ctl("get", "none", "-w", "json")).stdout).header.revision;
    await until("the backup has caught up", () => storedRevision(inFolder("repository")) >= revision);
    await client.kv.compact(revision);
  }

  beforeAll(async () => {
    folder = temporaryFolder("kubernetes");
    etcd = await Member.start({ dataDir: inFolder("etcd"), bin: realBin as string });
    client = await connect({ endpoints: [etcd.endpoint] });
    env = { ETCDCTL_ENDPOINTS: etcd.endpoint, XDG_STATE_HOME: inFolder("state") };
    backup = new Backup([inFolder("repository")], env);
    await backup.logs("saved the base");
    const resources = Object.entries({ secrets: "aescbc", configmaps: "aesgcm", "*.example.com": "secretbox" }).map(
      ([resource, provider]) => ({
        resources: [resource],
        providers: [{ [provider]: { keys: [{ name: "first", secret: randomBytes(32).toString("base64") }] } }],
      }),
    );
    const config = { apiVersion: "apiserver.config.k8s.io/v1", kind: "EncryptionConfiguration", resources };
    fs.writeFileSync(inFolder("encryption.json"), JSON.stringify(config));
    plane = new ControlPlane(folder.path);
    await plane.start([
      ...[`--etcd-servers=${etcd.clientUrl}`, "--etcd-prefix=/clusters/east", "--etcd-compaction-interval=0"],
      `--encryption-provider-config=${inFolder("encryption.json")}`,
    ]);
    await create(DEFINITION);
    await kubectl("wait", "--for=condition=established", "crd/shelves.example.com");
    await plane.startControllers();
    await plane.kubectl(["apply", "-f", path.join(import.meta.dirname, "store.yaml")]);
    const uid = await field("shelf/top", ".metadata.uid");
    const ownerReferences = [{ apiVersion: "example.com/v1", kind: "Shelf", name: "top", uid, controller: true }];
    const metadataOf = (i: number) => ({ name: `item-${i}`, namespace: "store", ownerReferences });
    await create(
      ...Array.from({ length: OWNED }, (_, i) => ({ apiVersion: "v1", kind: "ConfigMap", metadata: metadataOf(i) })),
    );
    await until("the claim is bound", async () => (await field("pvc/data-stock-0", ".status.phase")) === "Bound");
    await until(
      "the claim has its owner",
      async () => (await field("pvc/data-stock-0", ".metadata.ownerReferences")) !== "",
    );
    original = await until("the controllers have made their objects", async () => {
      const lines = await objects();
      const count = (start: string) => lines.filter((line) => line.startsWith(start)).length;
      return count("Pod/") === 4 && count("EndpointSlice/") === 1 && count("ConfigMap/kube-root") === 1 && lines;
    });
  }, 600_000);

  afterAll(async () => {
    for (const each of [plane, backup, etcd]) await each?.[Symbol.asyncDispose]();
    client?.close();
    folder?.[Symbol.dispose]();
  });

  it("revert --namespace is killed half way and run again, and all objects are back", {
    timeout: 900_000,
  }, async () => {
    await kubectl("delete", "namespace", "store");
    await plane.kubectl(["--namespace=store-db", "delete", "configmap", "neighbour"]);
    await compact();

    const first = spawn(path.join(tools, "etcdctl"), [...fromBackup(), "--rate=5"], { env: cleanEnvironment(env) });
    const ended = once(first, "exit");
    const exists = async (key: string) =>
      (await client.getAll(`/clusters/east/${key}`).keys()).includes(`/clusters/east/${key}`);
    await until("the Deployment is written", () => first.exitCode !== null || exists("deployments/store/front"));
    first.kill("SIGKILL");
    expect(await ended).toEqual([null, "SIGKILL"]);
    expect(await exists("namespaces/store")).toBe(false);

    const startMs = performance.now();
    const { code, stderr } = await ctl(...fromBackup());
    if (OWNED > 20) console.log(`${original.length} objects: ${Math.round(performance.now() - startMs)} ms`);
    expect(code, stderr).toBe(0);
    expect(stderr).toMatch(/Restoring namespaces\/store as of revision \d+, just before its deletion began/);
    expect(stderr).toContain("Continuing the run");
    await until("the volume is bound again", async () => (await field("pv/stock", ".status.phase")) === "Bound");
    await plane.garbageIsCollected();
    expect(await objects()).toEqual(original);
    expect(await field("namespace/store", ".status.phase")).toBe("Active");
    expect(atob(await field("secret/login", ".data.password"))).toBe("made-up");
    expect(await exists("configmaps/store-db/neighbour")).toBe(false);
  });

  it("the restored node port and address are not given out again", async () => {
    const service = (type: string, flag: string) => kubectl("create", "service", type, "next", "--tcp=80", flag);
    await expect(service("nodeport", "--node-port=30123")).rejects.toThrow("already allocated");
    const address = await field("service/front", ".spec.clusterIP");
    await expect(service("clusterip", `--clusterip=${address}`)).rejects.toThrow("already allocated");
  });

  it("revert --object brings back what an object owned, before a controller can replace it", async () => {
    const owners = ["statefulset/stock", "deploy/front", "shelf/top"];
    await kubectl("delete", ...owners);
    const isOwned = (line: string) =>
      /^(Pod\/(stock|front)|ReplicaSet|ControllerRev|Persistent|ConfigMap\/item)/.test(line);
    await until("their dependents are gone", async () => !(await objects()).some(isOwned));
    for (const owner of owners) {
      await must("etcdctl", ["revert", "--namespace=store", `--object=${owner}`, keyFlag()], { bin: tools, env });
    }
    await plane.garbageIsCollected();
    expect(await objects()).toEqual(original);
  });

  it("both tools show the changed fields of an encrypted object, also if the earlier state is only in a base", async () => {
    const since = new Date().toISOString();
    await kubectl("label", "shelf/top", "colour=blue");
    const key = "/clusters/east/example.com/shelves/store/top";
    const line = '  + metadata.labels.colour: "blue"\n';
    expect((await ctl("history", key, "--limit=1", keyFlag())).stdout).toContain(line);
    await compact();
    const recorded = await must("etcdutl", ["history", inFolder("repository"), key, `--since=${since}`, keyFlag()], {
      bin: tools,
    });
    expect(recorded.replace(/^.*PUT.*\n/, "")).toBe(line);
  });

  it("kubectl applies the output of get --for-apply as new objects", async () => {
    await must("etcdctl", ["snapshot", "save", inFolder("saved.db")], { bin: tools, env });
    await kubectl("delete", "job/count", "secret/login", "service/front");
    for (const key of ["jobs/store/count", "secrets/store/login", "services/specs/store/front"]) {
      const args = ["get", inFolder("saved.db"), `/clusters/east/${key}`, "-w", "yaml", "--for-apply", keyFlag()];
      const yaml = await must("etcdutl", args, { bin: tools });
      expect(await plane.kubectl(["apply", "-f", "-"], yaml)).toMatch(/ created\n$/);
    }
    expect(atob(await field("secret/login", ".data.password"))).toBe("made-up");
    expect(await field("service/front", ".spec.ports[0].nodePort")).toBe("30123");
  });
});

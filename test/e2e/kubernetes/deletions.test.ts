/**
 * Accidents under a real control plane on the real etcd, while rollouts and Jobs go on. Each is undone by two commands:
 * `deletions`, and the one that it prints. The tests share the control plane.
 */
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Backup } from "../backup/harness.ts";
import { followAdvice, runInstalled } from "../harness/advice.ts";
import { Member, realBin, temporaryFolder, until } from "../harness/processes.ts";
import { ControlPlane, hasHelm, hasKubernetes } from "./control-plane.ts";

const definition = (kind: string, scope: string) => ({
  apiVersion: "apiextensions.k8s.io/v1",
  kind: "CustomResourceDefinition",
  metadata: { name: `${kind.toLowerCase()}s.example.com` },
  spec: {
    ...{ group: "example.com", scope, names: { plural: `${kind.toLowerCase()}s`, kind } },
    versions: [{ name: "v1", served: true, storage: true, schema: { openAPIV3Schema: { type: "object" } } }],
  },
});
const object = (kind: string, name: string, metadata = {}, apiVersion = "v1") => ({
  apiVersion,
  kind,
  metadata: { name, ...metadata },
});
const template = (app: string, image: string) => ({
  metadata: { labels: { app } },
  spec: { containers: [{ name: app, image }] },
});
const deployment = (name: string, namespace: string, { image = "web", replicas = 2 } = {}) => ({
  ...object("Deployment", name, { namespace }, "apps/v1"),
  spec: {
    replicas,
    revisionHistoryLimit: 1,
    strategy: { type: "Recreate" },
    selector: { matchLabels: { app: name } },
    template: template(name, image),
  },
});
const application = (namespace: string) => [
  deployment("web", namespace),
  { ...object("Service", "web", { namespace }), spec: { selector: { app: "web" }, ports: [{ port: 80 }] } },
  { ...object("Secret", "login", { namespace }), stringData: { password: "made-up" } },
];

describe.skipIf(!realBin || !hasKubernetes || !hasHelm)(
  "amid the traffic of a control plane",
  { timeout: 600_000 },
  () => {
    let folder: ReturnType<typeof temporaryFolder>;
    let etcd: Member;
    let backup: Backup;
    let plane: ControlPlane;
    let env: Record<string, string>;
    let traffic: Promise<void>;
    let rounds = 0;
    let isEnding = false;
    /** The namespaces that have been restored, with their objects. */
    const restored = new Map<string, string[]>();

    const inFolder = (name: string) => path.join(folder.path, name);
    const kubectl = (line: string) => plane.kubectl(line.split(" "));
    const apply = (...items: object[]) =>
      plane.kubectl(
        ["apply", "--server-side", "--validate=false", "-f", "-"],
        JSON.stringify({ apiVersion: "v1", kind: "List", items }),
      );
    const ctl = (...words: string[]) => runInstalled("etcdctl", words, { env });
    const ownedBy = async (kind: string, name: string) => {
      const uid = await kubectl(`get ${kind} ${name} -n certs -o jsonpath={.metadata.uid}`);
      return { ownerReferences: [{ apiVersion: "example.com/v1", kind, name, uid }] };
    };
    const moreTraffic = (count: number) => {
      const end = rounds + count;
      return until("the traffic goes on", () => rounds >= end);
    };

    async function objects(namespace: string): Promise<string[]> {
      const line =
        'jsonpath={range .items[*]}{.kind}/{.metadata.name} {.metadata.uid} {.metadata.ownerReferences[*].uid}{"\\n"}{end}';
      return (await plane.kubectl(["get", "deploy,rs,pod,svc,cm,secret,sa", "-n", namespace, "-o", line]))
        .trim()
        .split("\n")
        .sort();
    }

    /** Notes the objects of namespaces, once the controllers have made theirs. */
    async function note(...namespaces: string[]): Promise<void> {
      for (const each of namespaces) {
        const isWhole = (lines: string[]) =>
          lines.filter((line) => /^(Pod|ServiceAccount|ConfigMap\/kube-root)/.test(line)).length === 4 && lines;
        restored.set(
          each,
          await until("the controllers have made their objects", async () => isWhole(await objects(each))),
        );
      }
    }

    async function undo(summary: RegExp, ...flags: string[]): Promise<void> {
      await moreTraffic(1);
      const { stdout } = await ctl("deletions", ...flags);
      const [title, _command, ...others] = stdout.trim().split("\n");
      expect([title, others], stdout).toEqual([expect.stringMatching(summary), []]);
      const output = await followAdvice(stdout, { env });
      // The deletion of a Lease is routine, so the probe makes no entry.
      await plane.garbageIsCollected("coordination.k8s.io/v1", "Lease");
      for (const [namespace, lines] of restored) expect(await objects(namespace), output).toEqual(lines);
      expect((await ctl("deletions")).stdout).toBe("");
    }

    beforeAll(async () => {
      folder = temporaryFolder("kubernetes");
      etcd = await Member.start({ dataDir: inFolder("etcd"), bin: realBin as string });
      env = { ETCDCTL_ENDPOINTS: etcd.endpoint, XDG_STATE_HOME: inFolder("state") };
      const keys = [{ name: "first", secret: randomBytes(32).toString("base64") }];
      const resources = [{ resources: ["secrets"], providers: [{ aescbc: { keys } }] }];
      fs.writeFileSync(
        inFolder("encryption.json"),
        JSON.stringify({ apiVersion: "apiserver.config.k8s.io/v1", kind: "EncryptionConfiguration", resources }),
      );
      plane = new ControlPlane(folder.path);
      await plane.start([
        `--etcd-servers=${etcd.clientUrl}`,
        "--etcd-compaction-interval=0",
        `--encryption-provider-config=${inFolder("encryption.json")}`,
      ]);
      await apply(definition("Tenant", "Cluster"), definition("Cert", "Namespaced"));
      await kubectl("wait --for=condition=established crd --all");
      await plane.startControllers();
      backup = new Backup([inFolder("repository")], env);
      await backup.logs("saved the base");
      traffic = (async () => {
        for (; !isEnding; rounds++) {
          const [image, name] = [`web:${rounds}`, `job-${rounds}`];
          const pod = template("job", image);
          const job = {
            ...object("Job", name, {}, "batch/v1"),
            spec: { template: { ...pod, spec: { ...pod.spec, restartPolicy: "Never" } } },
          };
          await apply(
            deployment("busy", "default", { image }),
            deployment("idle", "default", { image, replicas: 0 }),
            job,
          );
          await kubectl(`delete job ${name} --cascade=foreground`);
        }
      })();
    }, 600_000);

    afterAll(async () => {
      isEnding = true;
      await traffic;
      for (const each of [plane, backup, etcd]) await each?.[Symbol.asyncDispose]();
      folder?.[Symbol.dispose]();
    });

    it("the traffic alone gives no entry and no alert", async () => {
      await moreTraffic(12);
      expect(await ctl("deletions")).toMatchObject({
        code: 0,
        stdout: "",
        stderr: expect.stringMatching(/Routine deletions of \d\d+ keys/),
      });
      expect(backup.log).not.toContain("mass deletion");
    });

    it("three namespaces are one entry", async () => {
      const names = ["east", "north", "west"];
      await apply(...names.flatMap((name) => [object("Namespace", name), ...application(name)]));
      await note(...names);
      await kubectl(`delete namespace ${names.join(" ")}`);
      await using client = await connect({ endpoints: [etcd.endpoint] });
      await backup.stores(inFolder("repository"), (await client.kv.get("none")).header!.revision);
      await undo(/namespaces east, north, west: .*3 Deployments/, `--from=${inFolder("repository")}`);
    });

    it.for([false, true])(
      "a Helm release can be upgraded afterwards; with the key of its records: %s",
      async (hasKey) => {
        const namespace = `helm-${hasKey}`;
        const chart = inFolder(namespace);
        fs.mkdirSync(path.join(chart, "templates"), { recursive: true });
        fs.writeFileSync(path.join(chart, "Chart.yaml"), "{apiVersion: v2, name: web, version: 1.0.0}");
        for (const each of application(namespace))
          fs.writeFileSync(path.join(chart, "templates", `${each.kind}.yaml`), JSON.stringify(each, undefined, 1));
        await plane.helm("install", "web", chart, "-n", namespace, "--create-namespace");
        await plane.helm("upgrade", "web", chart, "-n", namespace);
        await note(namespace);
        await plane.helm("uninstall", "web", "-n", namespace);
        await until("the Pods are gone", async () => !(await objects(namespace)).join().includes("Pod/"));
        await undo(
          new RegExp(`Helm release web in ${namespace}`),
          ...(hasKey ? [`--encryption-config=${inFolder("encryption.json")}`] : []),
        );
        expect(await plane.helm("upgrade", "web", chart, "-n", namespace)).toContain("REVISION: 3");
        await note(namespace);
      },
    );

    it("an owner comes back with its namespace and what is in it", async () => {
      await apply(object("Tenant", "blue", {}, "example.com/v1"));
      await apply(object("Namespace", "blue", await ownedBy("Tenant", "blue")), ...application("blue"));
      await note("blue");
      await kubectl("delete tenant blue");
      await kubectl("wait --for=delete namespace/blue --timeout=200s");
      await undo(/Tenant blue: .*1 Namespace/);
    });

    it("a definition comes back with its resources, and the garbage collector keeps what they own", async () => {
      await apply(object("Namespace", "certs"), object("Cert", "site", { namespace: "certs" }, "example.com/v1"));
      await apply(
        deployment("web", "certs"),
        object("ConfigMap", "issued", { namespace: "certs", ...(await ownedBy("Cert", "site")) }),
      );
      await note("certs");
      await kubectl("delete crd certs.example.com");
      await kubectl("wait --for=delete configmap/issued -n certs --timeout=200s");
      await undo(/CustomResourceDefinition certs.example.com: 1 Cert/);
      await plane.garbageIsCollected("example.com/v1", "Cert");
      await kubectl("get cert site -n certs");
      for (const [namespace, lines] of restored) expect(await objects(namespace)).toEqual(lines);
    });
  },
);

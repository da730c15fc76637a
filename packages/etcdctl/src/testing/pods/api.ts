// What kubectl answers for one StatefulSet. Its user brings the members, and runs `exec` and `port-forward`.
import type { Result } from "../../hosts/execute.ts";
import type { Container, ContainerStatus, Pod, StatefulSet } from "../../pods/objects.ts";

type Writable<T> = { -readonly [Key in keyof T]: Writable<T[Key]> };

export interface Kubelet {
  /** Each takes the pod's index. */
  isRunning(index: number): boolean;
  start(index: number): unknown;
  stop(index: number): unknown;
}

const success = (value: unknown = ""): Result => ({
  code: 0,
  stdout: typeof value === "string" ? value : JSON.stringify(value),
  stderr: "",
});

export class FakeApi {
  readonly set: Writable<StatefulSet> = {
    metadata: { name: "etcd", namespace: "shop", uid: "set" },
    spec: {
      replicas: 3,
      serviceName: "etcd",
      podManagementPolicy: "Parallel",
      selector: { matchLabels: { app: "etcd" } },
      template: { spec: { containers: [{ name: "etcd", image: "etcd" }] } },
    },
    status: { updateRevision: "1" },
  };
  /** By index. */
  readonly pods: (Writable<Pod> | undefined)[];
  readonly configMaps = new Map<string, Record<string, string>>();
  /** The arguments of each call. */
  readonly calls: string[] = [];
  /** Calls that match fail. */
  failing: RegExp | undefined;
  helperState: ContainerStatus["state"] = { running: {} };
  isKubeletDown = false;
  /** Replaces the API server of every context, as another kubeconfig file does. */
  server: string | undefined;
  /** Pods that do not run, whatever their members do. */
  readonly stopped = new Set<number>();
  readonly #containers: readonly Container[];
  readonly #kubelet: Kubelet;
  #podsCreated = 0;

  constructor(containers: readonly Container[], kubelet: Kubelet) {
    this.#containers = containers;
    this.#kubelet = kubelet;
    this.pods = containers.map((_, index) => this.#create(index));
  }

  #create(index: number): Writable<Pod> {
    return {
      metadata: {
        name: `etcd-${index}`,
        namespace: "shop",
        uid: `pod-${++this.#podsCreated}`,
        generation: 1,
        labels: { "controller-revision-hash": "1" },
        ownerReferences: [{ kind: "StatefulSet", name: "etcd", controller: true }],
      },
      spec: {
        nodeName: "node",
        containers: [structuredClone(this.#containers[index]) as Writable<Container>],
        volumes: [{ name: "data", persistentVolumeClaim: {} }],
      },
      status: { observedGeneration: 1, podIP: `10.0.0.${this.#podsCreated}`, ephemeralContainerStatuses: [] },
    };
  }

  async replace(index: number): Promise<void> {
    await this.#kubelet.stop(index);
    this.pods[index] = this.#create(index);
    await this.#kubelet.start(index);
  }

  #show(index: number): Pod | undefined {
    const pod = this.pods[index];
    const isRunning = this.#kubelet.isRunning(index) && !this.stopped.has(index);
    const state = isRunning ? { running: {} } : { terminated: { reason: "Error" } };
    const containerStatuses = [{ name: "etcd", restartCount: 0, state }];
    return pod && { ...pod, status: { ...pod.status, containerStatuses } };
  }

  #get(what: string, index: number): unknown {
    const [kind, name = ""] = what.split("/");
    if (kind === "pod") return this.#show(index);
    if (kind === "pods") return { items: this.pods.flatMap((_, i) => this.#show(i) ?? []) };
    if (kind === "statefulset") return name === "etcd" ? this.set : undefined;
    if (kind === "configmap") return { data: this.configMaps.get(name) };
    throw new Error(`the command must not read ${what}`);
  }

  /** Each context has its own API server. */
  #config(args: readonly string[]): object {
    const name = args.find((word) => word.startsWith("--context="))?.slice("--context=".length) ?? "staging";
    const server = this.server ?? `https://${name}.invalid`;
    return { contexts: [{ name, context: { namespace: "shop" } }], clusters: [{ cluster: { server } }] };
  }

  async #patch(index: number, args: readonly string[]): Promise<Result> {
    const pod = this.pods[index] as Writable<Pod>;
    const patch = JSON.parse(args.find((word) => word.startsWith("--patch="))?.slice("--patch=".length) ?? "");
    if (args.includes("--subresource=ephemeralcontainers")) {
      const [{ name }] = patch.spec.ephemeralContainers;
      pod.status.ephemeralContainerStatuses?.push({ name, restartCount: 0, state: this.helperState });
      return success();
    }

    const container = pod.spec.containers[0] as Writable<Container>;
    const [uid, before, after, ...annotation] = patch.map(({ value }: { value: string }) => value);
    if (uid !== pod.metadata.uid || before !== container.image) return { code: 1, stdout: "", stderr: "test failed" };
    if (args.includes("--dry-run=server")) return success();
    container.image = after;
    pod.metadata.annotations = { "etcd-ts/original-image": annotation.at(-1) };
    pod.metadata.generation = (pod.metadata.generation ?? 0) + 1;
    if (this.isKubeletDown) return success();
    pod.status.observedGeneration = pod.metadata.generation;
    await this.#kubelet.stop(index);
    return success();
  }

  /** For `exec` and `port-forward`, it only says whether they may run. */
  async kubectl(all: readonly string[]): Promise<Result> {
    const args = all.filter((word) => !/^--(?:context|namespace)=/.test(word));
    const [verb, what = ""] = args;
    const index = Number(/pod\/etcd-(\d)/.exec(args.join(" "))?.[1]);
    this.calls.push(all.join(" "));
    if (this.failing?.test(args.join(" "))) return { code: 1, stdout: "no\n", stderr: "it fails" };

    if (verb === "config" && what === "view") return success(this.#config(all));
    if (verb === "config") return success("staging\n");
    if (verb === "get") return success(this.#get(what, index));
    if (verb === "patch") return this.#patch(index, args);
    if (verb === "delete") return this.replace(index).then(success);
    if (verb === "logs") return success("panic: the last words\n");
    if (verb === "auth" || verb === "port-forward") return success();
    if (verb !== "exec") throw new Error(`kubectl has no command ${verb}`);
    const helpers = this.pods[index]?.status.ephemeralContainerStatuses ?? [];
    const isThere = helpers.some(({ name }) => args.includes(`--container=${name}`));
    return isThere ? success() : { code: 1, stdout: "", stderr: "container not found" };
  }
}

// Reads etcd's settings from the arguments and variables of a pod. It reads ConfigMaps, but no Secret.
import { expandPodVariables, settingsOnCommandLine } from "../agent/settings.ts";
import { Settings, type SettingsAnswer } from "../hosts/settings.ts";
import { HostError, onAll, orHostError } from "../hosts/steps.ts";
import { peersIn } from "../members/etcd-flags.ts";
import type { Kubectl } from "./kubectl.ts";
import type { Container, Pod, VariableSource } from "./objects.ts";
import { hostOf } from "../members/member-urls.ts";

const REQUIRED = ["name", "data-dir", "initial-advertise-peer-urls", "advertise-client-urls"];
/** With a wrong guess at one of these, a join would write to the wrong place, or harm the cluster. */
const CRITICAL = [...REQUIRED, "wal-dir", "force-new-cluster", "enable-v2", "quota-backend-bytes"];
const SHELL = /(?:^|\/)(?:a|ba|da)?sh$/;
const SETTING_IN_PROGRAM = /\s--[a-z]|\bETCD_\w+=/;

/** A pod, with the container that runs etcd. */
export interface EtcdPod {
  readonly pod: Pod;
  readonly container: Container;
  readonly settings: Settings;
  /** Replaces each `$(NAME)` that is known. */
  expand(text: string): string;
}

function fieldOf({ metadata, spec, status }: Pod, fieldPath: string): string | undefined {
  const [, map, key = ""] = /^metadata\.(labels|annotations)\['(.*)'\]$/.exec(fieldPath) ?? [];
  if (map) return (map === "labels" ? metadata.labels : metadata.annotations)?.[key] ?? "";
  return {
    "metadata.name": metadata.name,
    "metadata.namespace": metadata.namespace,
    "spec.nodeName": spec.nodeName,
    "status.podIP": status.podIP,
    "status.hostIP": status.hostIP,
  }[fieldPath];
}

/** Returns why the settings cannot be trusted. */
function doubtAbout(settings: Settings, { pod, container }: Pick<EtcdPod, "pod" | "container">): string | undefined {
  const words = [...(container.command ?? []), ...(container.args ?? [])];
  if (settings.flag("config-file") !== "") return `they are in the file ${settings.flag("config-file")}`;
  if (words.some((word) => SHELL.test(word)) && words.some((word) => SETTING_IN_PROGRAM.test(word)))
    return "a shell command computes them";
  const secret = container.envFrom?.find(({ secretRef }) => secretRef)?.secretRef;
  if (secret) return `the Secret ${secret.name} may have some of them`;

  const unknown = CRITICAL.find((name) => settings.flag(name).includes("$("));
  if (unknown) return `${unknown} is ${settings.flag(unknown)}, and that variable cannot be read`;
  const missing = REQUIRED.find((name) => settings.flag(name) === "");
  if (missing) return `neither a flag nor a variable of the pod sets ${missing}`;

  const hosts = settings.list("initial-advertise-peer-urls").map(hostOf);
  const changesAddress = !pod.spec.hostNetwork && hosts.includes(pod.status.podIP ?? "-");
  return changesAddress ? "its peer URL has the pod's IP address, and the next pod gets another" : undefined;
}

/** Some charts, such as Karmada's, have a member's peer URLs only in --initial-cluster. */
function withPeerUrls(found: SettingsAnswer): SettingsAnswer {
  const { name, "initial-cluster": cluster } = found.entries;
  const urls = peersIn(cluster?.value ?? "").flatMap((peer) => (peer.name === name?.value ? peer.url : []));
  if (!cluster || urls.length === 0) return found;
  return { ...found, entries: { "initial-advertise-peer-urls": { ...cluster, value: urls.join() }, ...found.entries } };
}

export class SettingsReader {
  readonly #kubectl: Kubectl;
  readonly #needsConfigMaps: boolean;
  readonly #configMaps = new Map<string, Promise<Readonly<Record<string, string>>>>();

  /** @param needsConfigMaps if false, a ConfigMap that cannot be read is left out */
  constructor(kubectl: Kubectl, { needsConfigMaps } = { needsConfigMaps: true }) {
    this.#kubectl = kubectl;
    this.#needsConfigMaps = needsConfigMaps;
  }

  #configMap(name: string): Promise<Readonly<Record<string, string>>> {
    return this.#configMaps.getOrInsertComputed(name, async () => {
      const found = await orHostError(this.#kubectl.get<{ data?: Record<string, string> }>(`configmap/${name}`));
      if (!(found instanceof HostError)) return found?.data ?? {};
      if (this.#needsConfigMaps) throw found;
      return {};
    });
  }

  /** Returns undefined if the value cannot be read. */
  async #valueFrom(pod: Pod, { fieldRef, configMapKeyRef }: VariableSource): Promise<string | undefined> {
    if (configMapKeyRef) return (await this.#configMap(configMapKeyRef.name))[configMapKeyRef.key] ?? "";
    return fieldRef && fieldOf(pod, fieldRef.fieldPath);
  }

  async #ofContainer(pod: Pod, container: Container): Promise<EtcdPod> {
    const origin = "the pod's spec";
    const variables = new Map<string, { value: string; origin: string }>();
    const expand = (text: string): string => expandPodVariables(text, variables);
    for (const { prefix = "", configMapRef } of container.envFrom ?? []) {
      for (const [name, value] of Object.entries(configMapRef ? await this.#configMap(configMapRef.name) : {}))
        variables.set(prefix + name, { value, origin: `the ConfigMap ${configMapRef?.name}` });
    }
    for (const { name, value = "", valueFrom } of container.env ?? []) {
      const known = valueFrom ? await this.#valueFrom(pod, valueFrom) : expand(value);
      variables.set(name, { value: known ?? `$(${name})`, origin });
    }

    const args = [...(container.command ?? []), ...(container.args ?? [])].map(expand);
    const found = settingsOnCommandLine({ program: container.image, args, origin, variables, onHost: (file) => file });
    const complete = withPeerUrls(found);
    const doubt = doubtAbout(new Settings(complete), { pod, container });
    return { pod, container, expand, settings: new Settings({ ...complete, doubt }) };
  }

  /** Finds the container that runs etcd: a sidecar has no peer URL. */
  async read(pod: Pod): Promise<EtcdPod> {
    const all = await onAll(pod.spec.containers, (container) => this.#ofContainer(pod, container));
    const rankOf = ({ settings, container }: EtcdPod): number =>
      2 * Number(settings.flag("initial-advertise-peer-urls") !== "") + Number(container.name === "etcd");
    return all.toSorted((a, b) => rankOf(b) - rankOf(a))[0] as EtcdPod;
  }
}

// Keeps etcd from running in a pod, by giving the pod an image that cannot be pulled. The kubelet then stops that container,
// and leaves the volume mounted. Deleting the pod ends the hold, because the StatefulSet still has the original image.
import { randomBytes } from "node:crypto";
import { type Report, sentence } from "@etcd-ts/cli";
import { logReport, type StartWatch } from "../hosts/runner.ts";
import type { Session } from "../hosts/session.ts";
import { HostError, orHostError } from "../hosts/steps.ts";
import { type Kubectl, SEE_MANUAL_PROCEDURE } from "./kubectl.ts";
import { causeOf, type Pod, statusOf } from "./objects.ts";
import type { EtcdPod } from "./settings.ts";

/**
 * The placeholder image has a digest that starts like this, and ends with the run's ID. No content has such a hash, so no
 * registry can serve it. The name is well formed, because admission controllers such as Kyverno parse it.
 */
const PLACEHOLDER_DIGEST = `@sha256:${"0".repeat(56)}`;
const ORIGINAL_IMAGE = "etcd-ts/original-image";
/** For a preStop hook and the grace period, or for a volume and an image. */
const KUBELET_WAIT_MS = 300_000;

const isPlaceholder = (image: string): boolean => image.includes(PLACEHOLDER_DIGEST);

/** Returns the image from before any hold. */
export const originalImageOf = ({ pod, container: { image } }: EtcdPod): string =>
  (isPlaceholder(image) && pod.metadata.annotations?.[ORIGINAL_IMAGE]) || image;

export class Hold {
  readonly #session: Session;
  readonly #kubectl: Kubectl;
  readonly #own: EtcdPod;
  readonly #name: string;
  /** Each run has its own, so that a run notices when a later one has taken over. */
  readonly #digest: string;
  #mayBeHeld: boolean;

  constructor(session: Session, kubectl: Kubectl, own: EtcdPod) {
    this.#session = session;
    this.#kubectl = kubectl;
    this.#own = own;
    this.#name = own.pod.metadata.name;
    this.#digest = PLACEHOLDER_DIGEST + randomBytes(4).toString("hex");
    this.#mayBeHeld = isPlaceholder(own.container.image);
  }

  #imageOf(pod: Pod | undefined): string {
    return pod?.spec.containers.find(({ name }) => name === this.#own.container.name)?.image ?? "";
  }

  /** Returns the pod. @throws HostError unless it is the one that was examined, and its image has this ending */
  async #require(ending: string): Promise<Pod> {
    const pod = await this.#kubectl.pod(this.#name);
    if (pod?.metadata.uid !== this.#own.pod.metadata.uid || pod.metadata.deletionTimestamp)
      throw new HostError(`pod/${this.#name} was deleted during this run`);
    // An admission controller may have put a mirror in the place of the registry.
    if (this.#imageOf(pod).endsWith(ending)) return pod;
    throw new HostError(`the image of pod/${this.#name} was changed during this run, perhaps by another join`);
  }

  /** @throws HostError if the pod has changed since it was examined */
  async requireUnchanged(): Promise<void> {
    await this.#require(this.#own.container.image);
  }

  /** @throws HostError unless this run holds the pod */
  async requireHeld(): Promise<void> {
    await this.#require(this.#digest);
  }

  async #patch(...flags: string[]): Promise<void> {
    const { pod, container } = this.#own;
    const path = `/spec/containers/${pod.spec.containers.indexOf(container)}/image`;
    const original = originalImageOf(this.#own);
    const repository = original.replace(/(?::[^:/@]+)?(?:@.*)?$/, "");
    const patch = JSON.stringify([
      { op: "test", path: "/metadata/uid", value: pod.metadata.uid },
      { op: "test", path, value: container.image },
      { op: "replace", path, value: repository + this.#digest },
      ...(pod.metadata.annotations ? [] : [{ op: "add", path: "/metadata/annotations", value: {} }]),
      { op: "add", path: `/metadata/annotations/${ORIGINAL_IMAGE.replace("/", "~1")}`, value: original },
    ]);
    const args = ["patch", `pod/${this.#name}`, "--type=json", `--patch=${patch}`, ...flags];
    await this.#kubectl.must(
      args,
      `cannot change the image of pod/${this.#name}, which is how this command stops its etcd`,
      SEE_MANUAL_PROCEDURE,
    );
  }

  /** @throws HostError if a policy forbids the hold */
  check(): Promise<void> {
    return this.#patch("--dry-run=server");
  }

  /** Returns when etcd has stopped, and cannot start again. */
  async take(): Promise<void> {
    const isStopped = (pod: Pod): boolean => {
      const state = statusOf(pod, this.#own.container.name)?.state;
      // Until the kubelet has seen the image, it may restart etcd. Before Kubernetes 1.34, only its pull error shows that.
      const isSeen =
        (pod.status.observedGeneration ?? 0) >= (pod.metadata.generation ?? 1) ||
        state?.waiting?.message?.includes(this.#digest) === true;
      return isSeen && !state?.running;
    };
    this.#mayBeHeld = true;
    await this.#patch();
    const pod = await this.#session.wait(
      () => this.#require(this.#digest),
      (last) => !isStopped(last) && `the kubelet to stop etcd in pod/${this.#name}`,
      { timeoutMs: KUBELET_WAIT_MS },
    );
    if (!isStopped(pod)) throw new HostError(`the kubelet has not stopped etcd in pod/${this.#name}`);
  }

  /** Deletes the pod, and returns when the new one has started etcd. */
  async release(): Promise<StartWatch> {
    const address = `pod/${this.#name}`;
    await this.requireHeld();
    await this.#kubectl.must(["delete", address, "--wait=false"], `cannot delete ${address}`);
    this.#mayBeHeld = false;

    const obstacleIn = (pod: Pod | undefined): string | false => {
      if (!pod || pod.metadata.uid === this.#own.pod.metadata.uid) return "not created";
      const status = statusOf(pod, this.#own.container.name);
      return (!status || (status.state.waiting !== undefined && status.restartCount === 0)) && causeOf(status);
    };
    const pod = await this.#session.wait(
      () => this.#kubectl.pod(this.#name),
      (last) => obstacleIn(last) && `the new ${address} to start`,
      { timeoutMs: KUBELET_WAIT_MS },
    );
    if (pod && !obstacleIn(pod)) return this.watch(pod, 0);
    throw new HostError(`the new ${address} has not started: ${obstacleIn(pod)}`);
  }

  /** Follows the start of a pod's etcd. @param restarts the container's restart count so far; a higher one means an exit */
  watch({ metadata }: Pod, restarts: number): StartWatch {
    const { name } = this.#own.container;
    const kubectl = this.#kubectl;
    const isGone = (pod: Pod | undefined): boolean =>
      pod?.metadata.uid !== metadata.uid || pod.metadata.deletionTimestamp !== undefined;
    return {
      async hasExited() {
        const pod = await kubectl.pod(metadata.name);
        const status = statusOf(pod, name);
        return isGone(pod) || !status?.state.running || status.restartCount > restarts;
      },
      async log() {
        const pod = await kubectl.pod(metadata.name);
        if (isGone(pod)) return sentence("Its pod was deleted.");
        const status = statusOf(pod, name);
        const isRestarted = status?.state.running !== undefined && status.restartCount > restarts;
        const flags = [`--container=${name}`, "--tail=200", `--previous=${isRestarted}`];
        const { stdout, stderr } = await kubectl.run(["logs", `pod/${metadata.name}`, ...flags]);
        return logReport("its log", stdout + stderr);
      },
    };
  }

  /** Says so if the pod is still held, by this run or an earlier one. */
  async report(): Promise<Report> {
    const pod = this.#mayBeHeld ? await orHostError(this.#kubectl.uninterrupted.pod(this.#name)) : undefined;
    const isUnknown = pod instanceof HostError;
    if (!isUnknown && (!isPlaceholder(this.#imageOf(pod)) || pod?.metadata.deletionTimestamp)) return false;
    return [
      sentence(
        `pod/${this.#name} ${isUnknown ? "may still have" : "still has"} a placeholder image, so its etcd cannot start. To undo that without a join, run:`,
      ),
      this.#kubectl.line("delete", `pod/${this.#name}`),
    ];
  }
}

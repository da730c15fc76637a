// Adds an ephemeral container to a pod, in which a shell reaches etcd's volume as etcd's user.
import { randomBytes } from "node:crypto";
import { commandLine, sentence } from "@etcd-ts/cli";
import { Host, type Launcher, shell } from "../hosts/network.ts";
import type { Session } from "../hosts/session.ts";
import { HostError } from "../hosts/steps.ts";
import { originalImageOf } from "./hold.ts";
import { type Kubectl, SEE_MANUAL_PROCEDURE } from "./kubectl.ts";
import { type ContainerStatus, causeOf, type Mount, statusOf } from "./objects.ts";
import type { EtcdPod } from "./settings.ts";

const START_WAIT_MS = 120_000;
/** Kubernetes cannot remove an ephemeral container, so it ends when a file appears. Without the trap, it delays a deletion. */
const IDLE = 'trap exit TERM; until [ -e "$1" ]; do sleep 1; done';
const PROGRAMS = ["cat", "chown", "df", "du", "id", "mkdir", "mv", "rm", "sha256sum", "stat", "sync", "tail", "wc"];
const FIND_PROGRAMS = 'for name; do command -v "$name" >/dev/null || { echo "$name is missing" >&2; exit 1; }; done';
const NEEDS_KUBECTL = sentence("This step needs kubectl 1.32 or newer.");
const OTHER_IMAGE = sentence("Name an image with a shell in --helper-image, such as busybox.");

const isStarting = (status: ContainerStatus | undefined): boolean =>
  !status || ["ContainerCreating", "PodInitializing"].includes(status.state.waiting?.reason ?? "");

/** Runs programs in the helper container. */
export class Helper extends Host {
  /** For a program whose input and output are both streams. */
  readonly launch: Launcher;

  constructor(address: string, launch: Launcher, signal: AbortSignal) {
    super(address, launch, signal);
    this.launch = (words, options) => launch(words, { ...options, signal });
  }
}

interface HelperOptions {
  readonly own: EtcdPod;
  readonly mounts: readonly Mount[];
  /** Empty for etcd's own, which the node has already. */
  readonly image: string;
}

/** Starts the helper container, which ends with the run. @throws HostError if it does not start */
export async function startHelper(session: Session, kubectl: Kubectl, options: HelperOptions): Promise<Helper> {
  const { pod, container } = options.own;
  const address = `pod/${pod.metadata.name}`;
  const name = `etcd-join-${randomBytes(4).toString("hex")}`;
  const endFile = `/dev/shm/${name}`;
  const helper = {
    name,
    image: options.image || originalImageOf(options.own),
    imagePullPolicy: "IfNotPresent",
    command: shell(IDLE, endFile),
    securityContext: container.securityContext,
    // An ephemeral container may have no subPath.
    volumeMounts: options.mounts.map(({ name, mountPath }) => ({ name, mountPath })),
  };
  const host = new Helper(
    address,
    (words, launch) =>
      kubectl.uninterrupted.run(["exec", "--stdin", address, `--container=${name}`, "--", ...words], launch),
    session.signal,
  );

  session.say(sentence(`Adding the container ${name} to ${address}, to read its volume`));
  session.atEnd(() => host.uninterrupted.run(shell(': >"$1"', endFile)).catch(() => {}));
  const patch = JSON.stringify({ metadata: { uid: pod.metadata.uid }, spec: { ephemeralContainers: [helper] } });
  const args = ["patch", address, "--subresource=ephemeralcontainers", `--patch=${patch}`];
  await kubectl.must(args, `cannot add an ephemeral container to ${address}`, NEEDS_KUBECTL, SEE_MANUAL_PROCEDURE);

  const status = await session.wait(
    async () => statusOf(await kubectl.pod(pod.metadata.name), name),
    (last) => isStarting(last) && `the container ${name}`,
    { timeoutMs: START_WAIT_MS },
  );
  const probe = status?.state.running && (await host.run(shell(FIND_PROGRAMS, ...PROGRAMS)));
  if (probe?.code === 0) return host;
  const cause = commandLine(probe?.stderr.trim() ?? causeOf(status));
  throw new HostError(
    `the helper container in ${address} does not work with the image ${helper.image}`,
    cause,
    OTHER_IMAGE,
  );
}

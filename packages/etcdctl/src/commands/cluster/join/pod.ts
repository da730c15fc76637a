// How `cluster join` examines, stops, fills and starts the member of a StatefulSet's pod. etcdutl runs on this machine.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { JOIN_ARGUMENT, type JoinRequest, type MemberAnswer, type Report, sentence } from "@etcd-ts/cli";
import type { MemberView, View, ViewRequest } from "../../../agent/view.ts";
import { ClusterAccess } from "../../../hosts/cluster-access.ts";
import { answerOf, type Result } from "../../../hosts/execute.ts";
import { Host } from "../../../hosts/network.ts";
import { faultsOfSettings, checkForceNewCluster } from "../../../hosts/next-start.ts";
import type { Obstacle } from "../../../hosts/obstacles.ts";
import { requireFreeSpace } from "../../../hosts/free-space.ts";
import type { StartWatch } from "../../../hosts/runner.ts";
import type { Session } from "../../../hosts/session.ts";
import { errorsOf, HostError } from "../../../hosts/steps.ts";
import { startHelper } from "../../../pods/helper.ts";
import { Hold, trueImage } from "../../../pods/hold.ts";
import { Kubectl, type Scope } from "../../../pods/kubectl.ts";
import { statusOf } from "../../../pods/objects.ts";
import { reachPods } from "../../../pods/reach.ts";
import { findGroup, findPod, type PodGroup, requireRights, requireSteadySet } from "../../../pods/stateful-set.ts";
import { endpointOf, Tunnel } from "../../../pods/tunnel.ts";
import { layoutOf, Volume } from "../../../pods/volume.ts";
import type { Candidate } from "./plan.ts";
import type { Examined, JoinTarget, NewMember, StepTexts } from "./target.ts";
import { isConnected, titleOf, votersOf } from "../common/quorum.ts";

/** For an election, or for a member that starts to answer. */
const SETTLING_WAIT_MS = 30_000;
const SEE_RESTORE = "docs/operating/containers.md of etcd-ts has the steps to inspect the volumes, and to restore.";

export interface PodOptions {
  readonly name: string;
  readonly scope: Scope;
  /** Empty for etcd's own. */
  readonly helperImage: string;
}

function adviceFor(view: View): NonNullable<Candidate["advice"]> {
  const missing = votersOf(view).filter(({ status }) => !status);
  return {
    withoutAnswer: sentence(`If the other pods run, check your flags for TLS and the login. Otherwise, ${SEE_RESTORE}`),
    withoutLeader: [
      missing.length > 0 && sentence(`These members are missing: ${missing.map(titleOf).join(", ")}.`),
      sentence(`If their pods cannot start, ${SEE_RESTORE}`),
    ],
    newerData: sentence(`It may have the only copy of some writes, so do not delete its volume. ${SEE_RESTORE}`),
  };
}

export class PodTarget implements JoinTarget {
  readonly access: ClusterAccess;
  readonly place: JoinTarget["place"];
  readonly #session: Session;
  readonly #kubectl: Kubectl;
  readonly #group: PodGroup;
  readonly #options: PodOptions;
  readonly #address: string;
  readonly #hold: Hold;
  readonly #tunnel: Tunnel;
  readonly #here: Host;
  /** On this machine, for copies that have all secrets of the cluster. */
  readonly #folder = fs.mkdtempSync(path.join(os.tmpdir(), "etcd-join-"));
  #data: Pick<MemberAnswer, "revision" | "members"> = { members: [] };
  #volume: Volume | undefined;

  private constructor(
    session: Session,
    options: PodOptions,
    found: { kubectl: Kubectl; group: PodGroup; access: ClusterAccess },
  ) {
    const { kubectl, group } = found;
    this.access = found.access;
    this.#session = session;
    this.#kubectl = kubectl;
    this.#group = group;
    this.#options = options;
    this.#address = `pod/${options.name}`;
    this.#hold = new Hold(session, kubectl, group.own);
    this.#tunnel = new Tunnel(kubectl, group.all);
    this.#here = new Host("this machine", session.network.here, session.signal);
    this.place = {
      pod: options.name,
      namespace: kubectl.scope.namespace,
      kubeContext: kubectl.scope.context,
      dataDir: group.own.settings.flag("data-dir"),
    };
    session.atEnd(async () => {
      await this.#tunnel[Symbol.asyncDispose]();
      fs.rmSync(this.#folder, { recursive: true, force: true });
      session.stateOnFailure = [session.stateOnFailure, await this.leftBehind()];
    });
  }

  static async open(session: Session, options: PodOptions): Promise<PodTarget> {
    const given = await Kubectl.open(session, options.scope);
    const pod = await findPod(session, given, options.name);
    const kubectl = given.with({ namespace: pod.metadata.namespace });
    const { context, namespace } = kubectl.scope;
    session.say(sentence(`Using ${context && `kubectl's context ${context} and `}the namespace ${namespace}.`));

    const group = await findGroup(kubectl, pod);
    const target = new PodTarget(session, options, { kubectl, group, access: await ClusterAccess.open(session, []) });
    await reachPods(target.access, target.#tunnel, group);
    return target;
  }

  #isOwn({ peerUrls }: MemberView): boolean {
    return this.#group.own.settings.list("initial-advertise-peer-urls").some((url) => peerUrls.includes(url));
  }

  /** Returns the ID of the member that answers in this pod. */
  #idIn({ members, foreignMembers }: View): string | undefined {
    const { own, all } = this.#group;
    const endpoint = endpointOf(own, all);
    const member = members.find((each) => each.status && (each.status.endpoint === endpoint || this.#isOwn(each)));
    return (foreignMembers.find((each) => each.endpoint === endpoint) ?? member)?.id;
  }

  async #look(request: ViewRequest = {}): Promise<Examined> {
    const { own, all, set } = this.#group;
    const { settings, container } = own;
    const first = await this.access.view(request);
    const id = this.#idIn(first);
    const view = id && first.foreignMembers.length > 0 ? await this.access.view({ ...request, apart: id }) : first;

    const name = settings.flag("name");
    const member = id ? { id, name, peerURLs: settings.list("initial-advertise-peer-urls") } : undefined;
    const [, version] = /:v?(3\.\d+\.\d+)[^/]*$/.exec(trueImage(container.image)) ?? [];
    const candidate = {
      address: this.#address,
      name,
      settings,
      dataDir: settings.flag("data-dir"),
      release: version ? { version, own: undefined } : undefined,
      data: { ...this.#data, isRunning: member !== undefined, member },
      hasFiles: this.#volume?.hasFiles,
      advice: adviceFor(view),
    };
    return { view, candidate, isNamed: all.length >= set.spec.replicas };
  }

  /** A member that starts meets its peers before it answers. */
  examine(): Promise<Examined> {
    const isStarting = (view: View): boolean =>
      view.members.some((member) => this.#isOwn(member) && !member.status && isConnected(view, member));
    return this.#session.wait(
      () => this.#look({ withMetrics: true }),
      ({ view }) => isStarting(view) && `an answer of ${this.#address}, which is connected to its peers`,
      { timeoutMs: SETTLING_WAIT_MS },
    );
  }

  async examineData(): Promise<Examined> {
    const { own } = this.#group;
    requireSteadySet(this.#group);
    const layout = layoutOf(own);
    await requireRights(this.#kubectl, this.#options.name);
    await this.#hold.check();

    const image = this.#options.helperImage;
    const helper = await startHelper(this.#session, this.#kubectl, { own, mounts: layout.mounts, image });
    this.#volume = await Volume.survey(helper, layout);
    await this.#readDatabase(this.#volume);

    // After the copy, because a member that runs gets further writes.
    return this.examine();
  }

  #etcdutl(...args: string[]): Promise<Result> {
    return this.#here.run([...this.#session.context.io.sibling("etcdutl"), ...args]);
  }

  async #readDatabase(volume: Volume): Promise<void> {
    const { database } = volume;
    if (!database) return;
    const dataDir = path.join(this.#folder, "old");
    const copy = path.join(dataDir, "member/snap", database.name);
    await requireFreeSpace(this.#here, this.#folder, { title: "the copy of the old database", bytes: database.bytes });
    fs.mkdirSync(path.dirname(copy), { recursive: true });
    await volume.downloadDatabase(copy);

    const dirs = [`--data-dir=${dataDir}`, `--wal-dir=${dataDir}/member/wal`];
    const result = await this.#etcdutl("check", "member", ...dirs, "--write-out=json");
    const answer = answerOf<MemberAnswer>(result);
    if (!answer) throw new HostError(`cannot examine the database of ${this.#address}`, errorsOf(result));
    // A copy that a write has torn says nothing about the original.
    if (answer.revision === undefined && !(await volume.isSameDatabase(copy)))
      throw new HostError(`the database of ${this.#address} has changed while it was copied: repeat this command`);
    this.#data = { revision: answer.revision, members: answer.members };
    fs.rmSync(dataDir, { recursive: true });
  }

  /** `examineData` comes before each step that needs it. */
  get #examined(): Volume {
    if (!this.#volume) throw new Error("the volume has not been examined");
    return this.#volume;
  }

  async prepare(): Promise<StepTexts> {
    return {
      stop: `hold ${this.#address}: give it an invalid image, so that the kubelet stops its etcd`,
      start: "delete the pod, so that its StatefulSet starts it again",
      beforePromotion: [],
      warnings: [],
    };
  }

  async obstacles(): Promise<Obstacle[]> {
    const at = { address: this.#address, settings: this.#group.own.settings, release: undefined };
    return [...faultsOfSettings(at), ...checkForceNewCluster(at)];
  }

  async requireFreeSpace(bytes: number): Promise<void> {
    await this.#examined.requireFreeSpace(bytes);
    await requireFreeSpace(this.#here, this.#folder, { title: "a snapshot with the new member", bytes: 2 * bytes });
  }

  requireExclusive(): Promise<void> {
    return this.#hold.requireUnchanged();
  }

  async stop(): Promise<void> {
    this.#session.say(sentence(`Holding ${this.#address}`));
    await this.#hold.take();
    this.#tunnel.forget(this.#options.name);
    // Before the hold, an upload may be that of a run that goes on, and would put the rest of it in place.
    await this.#examined.removeStaged("all");
  }

  async examineStopped(): Promise<Examined> {
    const examined = await this.#session.wait(
      () => this.#look(),
      ({ view }) => view.leader === undefined && "a leader",
      { timeoutMs: SETTLING_WAIT_MS },
    );
    await this.#hold.requireHeld();
    return examined;
  }

  get #snapshot(): string {
    return path.join(this.#folder, "snapshot");
  }

  saveSnapshot(endpoint: string): Promise<Result> {
    fs.rmSync(this.#snapshot, { force: true });
    return this.access.run("snapshot", "save", this.#snapshot, `--endpoints=${endpoint}`);
  }

  async write(member: NewMember): Promise<string | undefined> {
    const volume = this.#examined;
    const dataDir = path.join(this.#folder, "new");
    const request: JoinRequest = { ...member, snapshot: this.#snapshot, dataDir, walDir: "" };
    const result = await this.#etcdutl(JOIN_ARGUMENT, JSON.stringify(request));
    if (result.code !== 0) throw new HostError("cannot write the member on this machine", errorsOf(result));

    try {
      // If the pod is gone, that is the cause of any failure.
      await volume.upload(dataDir).finally(() => this.#hold.requireHeld());
      return await volume.exchange(Date.now());
    } finally {
      await volume.removeStaged("own");
    }
  }

  async start(isStopped: boolean): Promise<StartWatch> {
    const { pod, container } = this.#group.own;
    if (!isStopped) return this.#hold.watch(pod, statusOf(pod, container.name)?.restartCount ?? 0);
    this.#session.say(sentence(`Deleting ${this.#address}, so that it starts on the new data`));
    return this.#hold.release();
  }

  leftBehind(): Promise<Report> {
    return this.#hold.report();
  }
}

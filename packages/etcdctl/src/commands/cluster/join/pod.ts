// How `cluster join` examines, stops, fills and starts the member of a StatefulSet's pod. etcdutl runs on this machine.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { type Report, sentence, warning } from "@etcd-ts/cli";
import { JOIN_ARGUMENT, type JoinRequest, type MemberAnswer } from "@etcd-ts/cli/operations";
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
import { endpointOf } from "../../../pods/addresses.ts";
import { startHelper } from "../../../pods/helper.ts";
import { Hold, originalImageOf } from "../../../pods/hold.ts";
import { Kubectl } from "../../../pods/kubectl.ts";
import { statusOf } from "../../../pods/objects.ts";
import { routeToPods } from "../../../pods/route.ts";
import { findGroup, findPod, type PodGroup, requireRights, requireReplaceable } from "../../../pods/stateful-set.ts";
import type { EtcdPod } from "../../../pods/settings.ts";
import type { Tunnel } from "../../../pods/tunnel.ts";
import { layoutOf, Volume } from "../../../pods/volume.ts";
import { minorOf } from "../../../members/members.ts";
import { forgetsLearners } from "../../member/learner-update.ts";
import { type Candidate, sourcesOf } from "./plan.ts";
import type { Examined, JoinTarget, NewMember, StepTexts } from "./target.ts";
import { isConnected, SETTLE_WAIT_MS, titleOf, votersOf } from "../common/quorum.ts";

const SEE_RESTORE = "follow docs/operating/containers.md of etcd-ts to inspect the volumes, and to restore.";
/** Bitnami's images of later releases never run `member update`. */
const WITH_MEMBER_UPDATE = /^3\.(?:4\.|5\.(?:\d|1[0-7])\b)/;

export interface PodOptions {
  readonly name: string;
  /** Empty for etcd's own. */
  readonly helperImage: string;
}

function adviceFor(view: View): NonNullable<Candidate["advice"]> {
  const missing = votersOf(view).filter(({ status }) => !status);
  return {
    withoutAnswer: sentence(`If the other pods run, check your flags for TLS and the login. Otherwise, ${SEE_RESTORE}`),
    withoutLeader: [
      missing.length > 0 && sentence(`These members do not answer: ${missing.map(titleOf).join(", ")}.`),
      sentence(`If their pods cannot start, ${SEE_RESTORE}`),
    ],
    newerData: sentence(
      `It may have the only copy of some writes, so do not delete its volume. Instead, ${SEE_RESTORE}`,
    ),
  };
}

const versionsIn = ({ members }: View): string[] => members.flatMap(({ status }) => status?.version ?? []);

/** @throws HostError if the pod's start script would make etcd list the new learner as a voter, so that it cannot be promoted */
function requireNoMemberUpdate(own: EtcdPod, versions: readonly string[]): void {
  const runsUpdate =
    own.settings.isOn("disable-store-member-id") &&
    versions.some((version) => WITH_MEMBER_UPDATE.test(version)) &&
    !originalImageOf(own).includes("milvusdb/");
  if (!runsUpdate) return;
  throw new HostError(
    `pod/${own.pod.metadata.name} has ETCD_DISABLE_STORE_MEMBER_ID, so its start script runs \`member update\`, ` +
      "which would leave the new member without a vote",
    sentence("Remove that variable from the StatefulSet, delete the pod, and repeat this command."),
    sentence('Or follow the manual procedure "Replace one member" in docs/operating/containers.md of etcd-ts.'),
  );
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
  readonly #here: Host;
  /** A private directory on this machine, because the copies of the database contain all secrets of the cluster. */
  readonly #folder = fs.mkdtempSync(path.join(os.tmpdir(), "etcd-join-"));
  #data: Pick<MemberAnswer, "revision" | "members"> = { members: [] };
  #volume: Volume | undefined;
  /** Those of the members that have answered last. */
  #versions: readonly string[] = [];
  #hasNoVote = false;
  /** Undefined if the members are reached directly. */
  #tunnel: Tunnel | undefined;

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
    this.#here = new Host("this machine", session.network.here, session.signal);
    this.place = {
      pod: options.name,
      namespace: kubectl.scope.namespace,
      kubeContext: kubectl.scope.context,
      dataDir: group.own.settings.flag("data-dir"),
    };
    session.atEnd(async () => {
      fs.rmSync(this.#folder, { recursive: true, force: true });
      session.stateOnFailure = [session.stateOnFailure, await this.leftBehind()];
    });
  }

  static async open(session: Session, options: PodOptions): Promise<PodTarget> {
    const { flags, io, network, savedContext } = session.context;
    savedContext();
    const scope = { context: flags.string("kube-context"), namespace: flags.string("kube-namespace") };
    const given = await Kubectl.open(scope, { env: io.env, signal: session.signal, launch: network?.here });
    const pod = await findPod(session, given, options.name);
    const kubectl = given.with({ namespace: pod.metadata.namespace });
    session.say(sentence(`Using ${kubectl.location}.`));

    const group = await findGroup(kubectl, pod);
    const found = { kubectl, group, access: await ClusterAccess.open(session, []) };
    const target = new PodTarget(session, options, found);
    target.#tunnel = await routeToPods(session, found);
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

  async #examineOnce(request: ViewRequest = {}): Promise<Examined> {
    const { own, all, set } = this.#group;
    const { settings } = own;
    const first = await this.access.view(request);
    const id = this.#idIn(first);
    const view = id && first.foreignMembers.length > 0 ? await this.access.view({ ...request, apart: id }) : first;
    this.#versions = versionsIn(view);

    const name = settings.flag("name");
    const member = id ? { id, name, peerURLs: settings.list("initial-advertise-peer-urls") } : undefined;
    const [, version] = /:v?(3\.\d+\.\d+)[^/]*$/.exec(originalImageOf(own)) ?? [];
    const candidate = {
      address: this.#address,
      name,
      settings,
      dataDir: settings.flag("data-dir"),
      release: version ? { version, own: undefined } : undefined,
      data: { ...this.#data, isRunning: member !== undefined, member },
      hasFiles: this.#volume?.hasFiles,
      hasNoVote: this.#hasNoVote,
      advice: adviceFor(view),
    };
    return { view, candidate, isNamed: all.length >= set.spec.replicas };
  }

  /** Waits for a member that is starting, which connects to its peers before it answers clients. */
  examine(): Promise<Examined> {
    const isStarting = (view: View): boolean =>
      view.members.some((member) => this.#isOwn(member) && !member.status && isConnected(view, member));
    return this.#session.wait(
      () => this.#examineOnce({ withMetrics: true }),
      ({ view }) => isStarting(view) && `etcd in ${this.#address} to answer: it is connected to its peers`,
      { timeoutMs: SETTLE_WAIT_MS },
    );
  }

  /** The member list and the metrics hide a missing vote. Only a snapshot has raft's own list of learners. */
  async examineVote(examined: Examined): Promise<Examined> {
    const { view, candidate } = examined;
    const member = view.members.find(({ id }) => id === candidate.data.member?.id);
    const source = sourcesOf(view, member)[0]?.status;
    if (!source || !this.#versions.some(forgetsLearners)) return examined;
    if (minorOf(source.version) < 5) {
      this.#session.say(
        warning(`etcd ${source.version} does not show whether a member that it lists as a voter has a vote.`),
      );
      return examined;
    }

    this.#session.say(sentence(`Reading a snapshot of ${source.endpoint}, to check that ${this.#address} has a vote`));
    await requireFreeSpace(this.#here, this.#folder, { title: "a snapshot", bytes: source.dbSize });
    const saved = await this.saveSnapshot(source.endpoint);
    if (saved.code !== 0) throw new HostError("cannot save a snapshot", errorsOf(saved));
    const { members } = await this.#readCopy("a snapshot", "db", (copy) => fs.promises.rename(this.#snapshot, copy));
    const stored = members.find(({ id }) => id === member?.id);
    if (!stored) throw new HostError(`the snapshot of ${source.endpoint} does not list the member of ${this.#address}`);

    this.#hasNoVote = stored.isLearner;
    this.#session.say(
      this.#hasNoVote && warning(`${this.#address} is listed as a voter, but has no vote, so it must be replaced.`),
    );
    return { ...examined, candidate: { ...candidate, hasNoVote: this.#hasNoVote } };
  }

  async examineData(): Promise<Examined> {
    const { own } = this.#group;
    requireNoMemberUpdate(own, this.#versions);
    requireReplaceable(this.#group);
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

  /** Lets `store` write a database file, and returns what etcdutl reads in it. */
  async #readCopy(title: string, name: string, store: (copy: string) => Promise<void>): Promise<MemberAnswer> {
    const dataDir = path.join(this.#folder, "copy");
    fs.mkdirSync(path.join(dataDir, "member/snap"), { recursive: true });
    await store(path.join(dataDir, "member/snap", name));

    const dirs = [`--data-dir=${dataDir}`, `--wal-dir=${dataDir}/member/wal`];
    const result = await this.#etcdutl("check", "member", ...dirs, "--write-out=json");
    fs.rmSync(dataDir, { recursive: true });
    const answer = answerOf<MemberAnswer>(result);
    if (!answer) throw new HostError(`cannot read ${title}`, errorsOf(result));
    return answer;
  }

  async #readDatabase(volume: Volume): Promise<void> {
    const { database } = volume;
    if (!database) return;
    await requireFreeSpace(this.#here, this.#folder, { title: "the copy of the old database", bytes: database.bytes });
    let sha256 = "";
    const title = `the database of ${this.#address}`;
    const { revision, members } = await this.#readCopy(title, database.name, async (copy) => {
      sha256 = await volume.downloadDatabase(copy);
    });
    // If etcd wrote to the file during the copy, an unreadable copy does not prove that the original is damaged.
    if (revision === undefined && sha256 !== (await volume.databaseSha256()))
      throw new HostError(`${title} has changed while it was copied: repeat this command`);
    this.#data = { revision, members };
  }

  /** Set by `examineData`, which comes before each step that needs it. */
  get #examinedVolume(): Volume {
    if (!this.#volume) throw new Error("the volume has not been examined");
    return this.#volume;
  }

  async prepare(): Promise<StepTexts> {
    return {
      stop: `stop etcd in ${this.#address}, by giving the pod an image that cannot be pulled`,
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
    await this.#examinedVolume.requireFreeSpace(bytes);
    await requireFreeSpace(this.#here, this.#folder, { title: "a snapshot with the new member", bytes: 2 * bytes });
  }

  requireExclusive(): Promise<void> {
    return this.#hold.requireUnchanged();
  }

  async stop(): Promise<void> {
    this.#session.say(sentence(`Stopping etcd in ${this.#address}`));
    await this.#hold.take();
    this.#tunnel?.endForwards(this.#options.name);
    // Only now: until this run holds the pod, another join may still be uploading.
    await this.#examinedVolume.removeStaged("all");
  }

  async examineStopped(): Promise<Examined> {
    const examined = await this.#session.wait(
      () => this.#examineOnce(),
      ({ view }) => view.leader === undefined && "a leader",
      { timeoutMs: SETTLE_WAIT_MS },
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
    const volume = this.#examinedVolume;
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

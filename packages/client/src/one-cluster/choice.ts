/** The cluster that a job talks to. All clients of the job share it, and send no call to any other. */
import { RpcError } from "../errors.ts";
import { CHOICE_PATIENCE_MS } from "../limits.ts";
import { Code } from "../wire/index.ts";
import { type Identity, isSameCluster } from "./identity.ts";
import { isAmong, isTooSmall, sidesOf, type View, verdictOf } from "./verdict.ts";

/** A call was not sent, because it could have reached the wrong cluster. The client does not repeat it. */
export class OtherClusterError extends RpcError {
  constructor(text: string) {
    super(Code.Unavailable, `etcdclient: ${text}`);
  }
}

export interface ChoiceOptions {
  /** Whether the job was given several endpoints. With one, the first response tells the cluster. */
  readonly hasSeveral: boolean;
  /** Whether the choice is made again when the endpoints change sides, as after a restore. */
  readonly follows: boolean;
  /** Whether to refuse an empty cluster of one member while most endpoints are silent, instead of warning about it. */
  readonly refusesEmpty?: boolean | undefined;
  /** Whether to refuse any cluster that has too few members to account for most endpoints, even if it has data. */
  readonly needsMajority?: boolean | undefined;
  /** What an error calls the list of endpoints. Default: --endpoints. */
  readonly setting?: string | undefined;
  warn(text: string): void;
}

const idText = ({ clusterId }: Identity): string => (clusterId === 0n ? "(ID unknown)" : clusterId.toString(16));

export class ClusterChoice {
  readonly options: ChoiceOptions;
  #cluster: Identity | undefined;
  /** Since when a verdict has been waiting for more answers. */
  #doubtedMs: number | undefined;
  readonly #warned = new Set<string>();
  /** The clusters that have run while the chosen one had a leader. */
  #strays: Identity[] = [];
  #left = new AbortController();
  /** How often the job has changed its cluster. */
  moves = 0;
  /**
   * Is called before a job with one endpoint follows another cluster that answers there. Returns whether it has added
   * endpoints of the old cluster, which then get their say.
   */
  addEndpoints: ((newcomer: Identity) => boolean) | undefined;
  #hasAddedEndpoints = false;

  constructor(options: ChoiceOptions) {
    this.options = options;
  }

  get cluster(): Identity | undefined {
    return this.#cluster;
  }

  /** Is aborted when the job leaves the cluster that it has now. */
  get left(): AbortSignal {
    return this.#left.signal;
  }

  /** Starts from a cluster that is known by other means, such as the one that a backup has followed so far. */
  assume(clusterId: bigint): void {
    if (this.#cluster?.clusterId !== clusterId) this.#take({ clusterId, hasLeader: true });
  }

  #take(cluster: Identity): void {
    if (this.#cluster && !isSameCluster(this.#cluster, cluster)) {
      this.moves++;
      this.#warned.clear();
      this.#strays = [];
      this.#left.abort(new OtherClusterError("the endpoints now belong to another cluster, or to a restored one"));
      this.#left = new AbortController();
    }
    this.#cluster = cluster;
    this.#doubtedMs = undefined;
  }

  /**
   * Chooses, if the answers so far permit it. Returns whether there is a cluster that is not in doubt.
   * @param isComplete whether every endpoint has answered or failed
   * @param leftMs time until the deadline of the call that waits
   */
  review(views: readonly View[], { isComplete, leftMs }: { isComplete: boolean; leftMs: number }): boolean {
    const current = this.#cluster;
    const sole = views.length === 1 ? views[0]?.identity : undefined;
    if (current && sole && !this.has(sole) && this.addEndpoints?.(sole)) {
      this.#hasAddedEndpoints = true;
      return false;
    }

    const { cluster: preferred, doubt } = verdictOf(views, current, this.options.refusesEmpty, this.#strays);
    const isMinority = preferred !== undefined && doubt !== "none" && isTooSmall(preferred, views);
    const cluster = isMinority && this.options.needsMajority ? undefined : preferred;
    if (!cluster) this.#doubtedMs = undefined;
    else if (doubt === "none") this.#take(cluster);
    else {
      this.#doubtedMs ??= performance.now();
      const waitedMs = performance.now() - this.#doubtedMs;
      // The current cluster may only be electing a leader, so it always gets the whole time.
      const isHurried = !current && (isComplete || waitedMs >= leftMs);
      if (waitedMs < CHOICE_PATIENCE_MS[doubt] && !isHurried) return false;

      this.#take(cluster);
      const isAlone = doubt === "strong" && sidesOf(views).length === 1;
      if (isAlone)
        this.options.warn(`using the only cluster that answers, which may not be your cluster: ${text(views)}`);
    }

    // During a restore, the endpoints that come back first are not the strays.
    if (views.some(({ identity }) => identity && this.has(identity)))
      for (const { endpoint, identity } of views) if (identity) this.warnOfStray(endpoint, identity);
    return cluster !== undefined;
  }

  has(identity: Identity): boolean {
    return this.#cluster !== undefined && isSameCluster(this.#cluster, identity);
  }

  /** Returns whether this is another cluster, which the job could still take for a restore of its own. */
  mayFollow(identity: Identity): boolean {
    return !this.has(identity) && !isAmong(this.#strays, identity);
  }

  /** Notes that `own` has had a leader after `others` had answered. */
  ruleOut(others: readonly Identity[], own: Identity): void {
    if (!this.has(own)) return;
    for (const other of others) if (this.mayFollow(other)) this.#strays.push(other);
  }

  /** Warns once for each endpoint, if it belongs to another cluster. */
  warnOfStray(endpoint: string, identity: Identity): void {
    if (!this.#cluster || this.has(identity) || this.#warned.has(endpoint)) return;
    this.#warned.add(endpoint);
    this.options.warn(
      `the endpoints belong to different clusters: ${endpoint} is not used, because it is in cluster ` +
        `${idText(identity)}, and the others are in ${identity.clusterId === this.#cluster.clusterId ? "a separate one with that ID" : idText(this.#cluster)}`,
    );
  }

  /** Returns why none of these endpoints is used. */
  refusal(views: readonly View[]): OtherClusterError {
    const { setting = "--endpoints" } = this.options;
    if (this.#cluster) {
      const problem = `no endpoint answers for cluster ${idText(this.#cluster)}: ${text(views)}`;
      const step = this.#hasAddedEndpoints
        ? "stop its remaining members, and write a key to the new one"
        : `give ${setting} only those of the new one`;
      const advice = `; if that cluster is gone for good, ${step}`;
      return new OtherClusterError(this.options.follows ? problem + advice : problem);
    }
    const sides = sidesOf(views);
    const size = sides[0]?.identity.progress?.revision === 1 ? "is empty" : "is too small";
    const problem =
      sides.length > 1
        ? "the endpoints belong to different clusters"
        : `the only cluster that answers ${size}, and most endpoints are not its members`;
    return new OtherClusterError(`${problem}: ${text(views)}; give ${setting} only those of the cluster that you mean`);
  }
}

const text = (views: readonly View[]): string =>
  views
    .map(({ endpoint, identity }) => `${endpoint} ${identity ? `is in ${idText(identity)}` : "does not answer"}`)
    .join(", ");

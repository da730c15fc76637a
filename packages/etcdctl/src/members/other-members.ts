// A job turns to the other members that it has seen if those at its endpoints have stopped, or have started as a new
// cluster. It contacts them only then, because their addresses may be out of its reach. Its choice of a cluster keeps
// the calls and the login from any other cluster that answers at such an address.
import type { KnownMembers } from "@etcd-ts/backup";
import { hexId } from "@etcd-ts/cli";
import type { CallOptions, Client } from "@etcd-ts/client";
import type { ClusterChoice } from "@etcd-ts/client/internal";
import { endpointKey, parseEndpoint } from "@etcd-ts/client/net";
import { Cluster, Maintenance } from "@etcd-ts/client/wire";
import { isSharedUrl } from "./member-urls.ts";

type OwnClient = Pick<Client, "call" | "endpoints" | "setEndpoints">;

export class OtherMembers {
  readonly #client: OwnClient;
  readonly #choice: ClusterChoice;
  readonly #given: readonly string[];
  /** The first of the given endpoints. */
  readonly #endpoint: string;
  readonly #hasTls: boolean;
  #known: KnownMembers | undefined;

  constructor(client: OwnClient, choice: ClusterChoice, hasTls: boolean) {
    this.#client = client;
    this.#choice = choice;
    this.#given = client.endpoints;
    this.#endpoint = client.endpoints[0] ?? "";
    this.#hasTls = hasTls;
    choice.addEndpoints = ({ members = [] }) => this.add(members.flatMap(({ clientUrls }) => clientUrls));
  }

  /** Takes what an earlier run has seen, unless the user has pointed the backup elsewhere since. */
  remember(known: KnownMembers): void {
    if ([known.endpointKey, ...known.urls.map(endpointKey)].includes(endpointKey(this.#endpoint))) this.#known = known;
  }

  /** Reads the members anew. Returns to the given endpoints if the first belongs to the cluster. */
  async read(options: CallOptions): Promise<KnownMembers> {
    const { header, members } = await this.#client.call(Cluster.methods.memberList, { linearizable: false }, options);
    const urls = members.flatMap(({ clientUrls }) => clientUrls.filter((url) => !isSharedUrl(url, members)));
    const clusterId = header?.clusterId ?? 0n;
    this.#known = {
      clusterId: hexId(clusterId),
      endpointKey: endpointKey(this.#endpoint),
      urls: members.length > 1 ? urls : [],
    };

    if (this.#client.endpoints.length > this.#given.length) {
      const atGiven = { ...options, endpoint: this.#endpoint };
      const status = await this.#client.call(Maintenance.methods.status, {}, atGiven).catch(() => undefined);
      if (status?.header?.clusterId === clusterId && !status.isLearner) this.#client.setEndpoints(this.#given);
    }
    return this.#known;
  }

  /**
   * Adds the other members to the client's endpoints, and returns whether there are any.
   * @param taken the URLs that a new cluster advertises, which must not count for it a second time
   */
  add(taken: readonly string[] = []): boolean {
    if (this.#known?.clusterId !== hexId(this.#choice.cluster?.clusterId ?? 0n)) return false;
    const excluded = [...this.#given, ...taken].map(endpointKey);
    const isTls = (url: string): boolean => parseEndpoint(url, this.#hasTls).isTls;
    // The login and the keys must not move to a connection without TLS.
    const isSafe = (url: string): boolean => isTls(url) || !this.#given.some(isTls);
    const others = this.#known.urls.filter((url) => isSafe(url) && !excluded.includes(endpointKey(url)));
    if (others.length > 0) this.#client.setEndpoints([...this.#given, ...others]);
    return others.length > 0;
  }
}

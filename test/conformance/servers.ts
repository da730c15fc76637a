/** The servers of one case. */
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { freePort, httpGet, Member, type MemberOptions, until } from "../e2e/harness/processes.ts";
import type { ClusterSpec, LaunchStep, ServerStep } from "./case.ts";
import type { Variables } from "./variables.ts";

/** Waits until the cluster knows the member's name and URLs. A learner never counts as healthy. */
async function published(member: Member): Promise<void> {
  await until("the member serves", () => !member.isRunning || member.log.includes("ready to serve client requests"));
  if (!member.isRunning) throw new Error(`the server ended early:\n${member.log}`);
}

/** Waits until the cluster has decided its version and the first member leads it. Returns the IDs of each member. */
async function settle(members: readonly Member[]): Promise<{ memberId: bigint; clusterId: bigint }[]> {
  await Promise.all(members.map(published));
  for (const member of members) {
    await member.ready();
    await until(
      "the version is decided",
      async () => !/not_decided/.test(await httpGet(`${member.clientUrl}/version`)),
    );
  }
  const endpoints = members.map(({ endpoint }) => endpoint);
  await using client = await connect({ endpoints });
  return await until("the first member is the leader", async () => {
    const states = await Promise.all(endpoints.map((endpoint) => client.maintenance.status({ endpoint })));
    const headers = states.map(({ header }) => header!);
    const wanted = headers[0]!.memberId;
    if (states.every(({ leader }) => leader === wanted)) return headers;
    const endpoint = endpoints[headers.findIndex(({ memberId }) => memberId === states[0]?.leader)];
    if (endpoint) await client.maintenance.moveLeader(wanted, { endpoint });
    return false;
  });
}

export class Servers implements AsyncDisposable {
  readonly #bin: string;
  readonly #variables: Variables;
  readonly #byName = new Map<string, { readonly options: MemberOptions; readonly member: Member }>();

  constructor(bin: string, variables: Variables) {
    this.#bin = bin;
    this.#variables = variables;
  }

  /** @param key names a second cluster, and is the prefix of its variables */
  async startCluster(spec: ClusterSpec, key?: string): Promise<void> {
    const variables = this.#variables;
    const isAlone = spec.members === 1;
    const prefix = key ? `${key}.` : "";
    const names = isAlone ? [key ?? "default"] : ["m1", "m2", "m3"];
    const places = await Promise.all(names.map((name) => this.#allocate(name, spec)));
    const initialCluster = places.map(({ name, advertised }) => `${name}=${advertised}`).join();
    const launches = places.map(({ name, dir, clientPort, peerPort, advertised, url }) => {
      const flags = [`--initial-cluster=${initialCluster}`, `--initial-advertise-peer-urls=${advertised}`];
      if (spec.tls) flags.push(...this.#tlsFlags(spec, url, clientPort));
      return this.#launch(name, { name, dataDir: dir, clientPort, peerPort, flags: [...flags, ...(spec.flags ?? [])] });
    });
    const ids = await settle(await Promise.all(launches));
    for (const [i, { name, dir, ep, url, port, peerPort }] of places.entries()) {
      const { memberId, clusterId } = ids[i]!;
      const own = { ep, url, port, dir, peer: `http://127.0.0.1:${peerPort}`, id: memberId.toString(16) };
      variables.set(own, `${name}.`);
      if (i === 0) variables.set({ ...own, initialCluster, eps: places.map((each) => each.ep).join() }, prefix);
      const owner = isAlone ? prefix : `${name}.`;
      variables.hide(ep, `${owner}ep`);
      variables.hide(`localhost:${port}`, `${owner}lep`);
      variables.hide(`127.0.0.1:${peerPort}`, `${owner}peer`);
      variables.hideId(memberId, isAlone ? `${prefix}member` : name);
      variables.hideId(clusterId, `${prefix}cluster`);
    }
  }

  async step(step: ServerStep): Promise<void> {
    if (step.server === "launch") return this.#launchAnother(step);
    const { server: action, member: name = "default" } = step;
    const server = this.#byName.get(name);
    if (!server) throw new Error(`the case has no member ${name}`);
    if (action === "stop" || action === "kill" || action === "ready") return server.member[action]();
    await server.member.stop();
    await (await this.#launch(name, server.options)).ready();
  }

  /** With TLS, the case gets a port of its own, and the harness keeps the plain `clientPort`. */
  async #allocate(name: string, { members, peer, tls }: ClusterSpec) {
    const [clientPort, peerPort] = [await freePort(), await freePort()];
    const port = tls ? await freePort() : clientPort;
    const ep = `127.0.0.1:${port}`;
    const advertised = members === 1 && !peer ? "http://localhost:2380" : `http://127.0.0.1:${peerPort}`;
    const url = `${tls ? "https" : "http"}://${ep}`;
    return { name, dir: this.#dataDir(name), clientPort, peerPort, port, ep, url, advertised };
  }

  #dataDir(name: string): string {
    return path.join(this.#variables.get("tmp"), `${name}.etcd`);
  }

  #tlsFlags({ tls }: ClusterSpec, url: string, plainPort: number): string[] {
    const certs = this.#variables.get("certs");
    return [
      ...[`--listen-client-urls=${url},http://127.0.0.1:${plainPort}`, `--advertise-client-urls=${url}`],
      ...[`--cert-file=${certs}/server.crt`, `--key-file=${certs}/server.key`],
      ...(tls === "mutual" ? [`--trusted-ca-file=${certs}/ca.crt`, "--client-cert-auth"] : []),
    ];
  }

  async #launch(name: string, options: MemberOptions): Promise<Member> {
    const flags = (options.flags ?? []).map(this.#variables.expand);
    const member = await Member.launch({ ...options, flags, bin: this.#bin });
    this.#byName.set(name, { options, member });
    return member;
  }

  async #launchAnother({ name, as = name, dir, flags = [], ...step }: LaunchStep): Promise<void> {
    const variables = this.#variables;
    const dataDir = dir ? variables.expand(dir) : this.#dataDir(name);
    const peerPort = step.peerPort ? Number(variables.expand(step.peerPort)) : await freePort();
    const member = await this.#launch(as, { name, dataDir, clientPort: await freePort(), peerPort, flags });
    variables.set({ ep: member.endpoint }, `${as}.`);
    variables.hide(member.endpoint, `${as}.ep`);
    variables.hide(`127.0.0.1:${peerPort}`, `${as}.peer`);
    if (step.ready !== false) await (step.learner ? published(member) : member.ready());
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#byName.values()].map(({ member }) => member.kill()));
  }
}

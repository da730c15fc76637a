// Finds Patroni. If it runs through a restore, a former primary can win the next election, and PostgreSQL loses rows.
import { fieldAt, type KubernetesJson, textAt } from "@etcd-ts/kubernetes";
import { askHost } from "../agent/ask.ts";
import type { Host } from "./network.ts";
import { listServices, type Unit } from "./systemd.ts";
import type { HostWithTools } from "./tools.ts";
import { hostOf } from "../members/member-urls.ts";

const DEFAULT_NAMESPACE = "/service/";
/** Selects the keys that may be those of members, in any namespace. */
export const MEMBER_KEYS = "/*/members/*";
export const MEMBER_VALUE = /"(?:conn|api)_url"/;
const OTHER_STORES = ["consul", "zookeeper", "exhibitor", "kubernetes", "raft"];

/** The texts are empty if its configuration does not tell. */
export interface Patroni {
  readonly unit: Unit;
  /** With a slash at both ends. */
  readonly namespace: string;
  readonly scope: string;
  readonly name: string;
  readonly dataDir: string;
  readonly binDir: string;
  /** The host names of its etcd. Empty if it uses another kind of store, and undefined if they are unknown. */
  readonly etcdHosts: readonly string[] | undefined;
}

/** A member as etcd's data has it. */
export interface PatroniMember {
  readonly namespace: string;
  readonly scope: string;
  readonly name: string;
  /** Patroni keeps that lease alive while it runs. */
  readonly hasLease: boolean;
}

export const isPatroni = ({ name, execStart }: Unit): boolean =>
  /^(?:\w+-)?patroni(?:$|@)/.test(name) || /argv\[\]=(?:\S+ )?\S*\/patroni(?:\.py)? /.test(execStart);

function etcdHostsOf(config: KubernetesJson | undefined): string[] | undefined {
  const section = fieldAt(config, "etcd3") ?? fieldAt(config, "etcd");
  if (section === undefined) return OTHER_STORES.some((name) => fieldAt(config, name)) ? [] : undefined;
  const addresses = ["host", "hosts", "url"].flatMap((name) => String(fieldAt(section, name) ?? "").split(/[\s,]+/));
  const hosts = addresses.filter(Boolean).map(hostOf);
  return hosts.length > 0 ? hosts : undefined;
}

async function readPatroni(at: HostWithTools, unit: Unit): Promise<Patroni> {
  const file = /argv\[\]=[^;]* (\/\S+\.ya?ml) /.exec(unit.execStart)?.[1];
  const config = file === undefined ? undefined : await askHost(at, "yaml", { file });
  return {
    unit,
    namespace: `/${textAt(config, "namespace") || DEFAULT_NAMESPACE}/`.replace(/\/+/g, "/"),
    scope: textAt(config, "scope"),
    name: textAt(config, "name"),
    dataDir: textAt(config, "postgresql", "data_dir"),
    binDir: textAt(config, "postgresql", "bin_dir"),
    etcdHosts: etcdHostsOf(config),
  };
}

/** Returns those that run, or that are set up. @param others units that may be Patroni under any name */
export async function findPatronis(at: HostWithTools, others: readonly Unit[]): Promise<Patroni[]> {
  const candidates = [...(await listServices(at.host, "*patroni*")), ...others].filter(isPatroni);
  const found: Patroni[] = [];
  for (const unit of new Map(candidates.map((each) => [each.name, each])).values())
    found.push(await readPatroni(at, unit));
  return found.filter(({ unit, scope }) => unit.isRunning || scope !== "");
}

type MemberName = Omit<PatroniMember, "hasLease">;

/** Returns undefined unless the key has the form of a member's. Citus has a group between the scope and the members. */
export function parseMemberKey(key: string): MemberName | undefined {
  const [, namespace, scope, name] = /^(\/(?:[^/]+\/)*?)([^/]+)\/(?:\d+\/)?members\/([^/]+)$/.exec(key) ?? [];
  return namespace && scope && name ? { namespace, scope, name } : undefined;
}

export const parseMember = ({ key, value }: Readonly<Record<"key" | "value", string>>): MemberName | undefined =>
  MEMBER_VALUE.test(value) ? parseMemberKey(key) : undefined;

/** A key does not show where its namespace ends, and where its scope begins. */
export const isOfScope = (
  patroni: Patroni,
  { namespace, scope }: Pick<PatroniMember, "namespace" | "scope">,
): boolean => patroni.namespace + patroni.scope === namespace + scope;

/** Without a sign that it uses another store, it counts as a client. A load balancer may hide the members' addresses. */
export function mayUseCluster(
  patroni: Patroni,
  clusterHosts: readonly string[],
  members: readonly PatroniMember[],
): boolean {
  const { etcdHosts } = patroni;
  if (etcdHosts === undefined) return true;
  if (etcdHosts.length === 0) return false;
  const isOwn = (name: string): boolean => clusterHosts.includes(name) || /^(?:localhost|127\.|\[::1\])/.test(name);
  return etcdHosts.some(isOwn) || members.some((member) => isOfScope(patroni, member));
}

/** PostgreSQL has the second file before release 12. */
export const isReplica = (host: Host, { dataDir }: Patroni): Promise<boolean> =>
  host.succeeds(["test", "-e", `${dataDir}/standby.signal`, "-o", "-e", `${dataDir}/recovery.conf`]);

/** Returns a text that sorts highest for the last primary; undefined if PostgreSQL does not tell. */
export async function progressOf(host: Host, patroni: Patroni): Promise<string | undefined> {
  const { dataDir, binDir } = patroni;
  if (dataDir === "") return undefined;
  const program = binDir === "" ? "pg_controldata" : `${binDir}/pg_controldata`;
  const { stdout } = await host.run(["env", "LC_ALL=C", program, "-D", dataDir]);
  const [, timeline] = /^Latest checkpoint's TimeLineID: *(\d+)/m.exec(stdout) ?? [];
  const [, high, low] = /^Latest checkpoint location: *(\w+)\/(\w+)/m.exec(stdout) ?? [];
  if (!timeline || !high || !low) return undefined;

  const role = (await isReplica(host, patroni)) ? "0" : "1";
  // A primary that has crashed, and has then run as a replica, is ahead only by what it has replayed.
  const [, ...replayed] = /^Minimum recovery ending location: *(\w+)\/(\w+)/m.exec(stdout) ?? [];
  return [timeline, high, low, role, ...replayed].map((part) => part.padStart(10, "0")).join();
}

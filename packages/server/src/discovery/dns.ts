/**
 * Bootstrap by DNS. The members of a new cluster are listed in the SRV records of a domain: `_etcd-server-ssl._tcp` for
 * https and `_etcd-server._tcp` for http. A member recognizes its own record because the target resolves to one of its
 * advertised addresses. The other members get arbitrary names, since member IDs are derived from URLs.
 */
import { type Config, initialClusterOf } from "../config/index.ts";
import { type ResolveHost, resolveHost } from "../etcdserver/index.ts";
import { dialErrorText } from "../lib/go-errors.ts";
import { parseEtcdUrl, splitHostPort } from "../lib/net/listen-url.ts";
import type { Logger } from "../lib/log.ts";
import { type SrvNames, type SrvRecord, srvErrorText, systemSrvNames } from "../lib/net/srv.ts";

/** DNS resolver. */
export interface Names extends SrvNames {
  readonly resolveHost: ResolveHost;
}

export const systemNames: Names = { ...systemSrvNames, resolveHost };

/** Configuration after discovery. */
export interface Discovered {
  readonly config: Config;
  /** Name that peer certificates must match if no certificate authority is configured. */
  readonly peerServerName: string;
}

interface Service {
  readonly scheme: "http" | "https";
  readonly name: string;
}

/** Discovers the initial cluster. Throws etcd's error text if there are no records, or none for this member. */
export async function discoverCluster(config: Config, names: Names, logger: Logger): Promise<Discovered> {
  const suffix = config.discoverySrvName === "" ? "" : `-${config.discoverySrvName}`;
  const found: string[] = [];
  const failures: string[] = [];
  for (const [scheme, service] of [
    ["https", "etcd-server-ssl"],
    ["http", "etcd-server"],
  ] as const) {
    let failure: string | undefined;
    try {
      found.push(...(await membersOf({ scheme, name: service + suffix }, config, names)));
    } catch (error) {
      failure = (error as Error).message;
      failures.push(failure);
    }
    logger.info(`get cluster for ${service} SRV`, {
      "service-scheme": scheme,
      "service-name": service + suffix,
      "server-name": config.name,
      "discovery-srv": config.discoverySrv,
      "advertise-peer-urls": config.advertisePeerUrls,
      "found-cluster": found.slice(),
      ...(failure === undefined ? {} : { error: failure }),
    });
  }
  const failed = failures.join("; ");
  if (failed !== "") logger.warn("failed to resolve during SRV discovery", { error: failed });
  if (found.length === 0) throw new Error(`error setting up initial cluster: ${failed || "no SRV records"}`);
  for (const node of found) logger.info("got bootstrap from DNS for etcd-server", { node });
  const text = found.join(",");
  const initialCluster = initialClusterOf(text);
  if (!initialCluster.has(config.name)) {
    throw new Error(
      `error setting up initial cluster: cannot find local etcd member ${JSON.stringify(config.name)} in SRV records`,
    );
  }
  const verifiesDomain = text.includes("https://") && config.peerTls.trustedCaFile === "";
  return {
    config: { ...config, initialCluster, initialClusterText: text },
    peerServerName: verifiesDomain ? config.discoverySrv : "",
  };
}

/** Returns `name=url` for each record, with this member under its own name. */
async function membersOf(service: Service, config: Config, names: Names): Promise<string[]> {
  const fail = (reason: string) => new Error(`error querying DNS SRV records for _${service.name} ${reason}`);
  const own = new Map<string, string>();
  for (const url of config.advertisePeerUrls) {
    const { scheme, host } = parseEtcdUrl(url);
    const parts = splitHostPort(host);
    try {
      own.set(`${await names.resolveHost(parts?.host ?? host)}:${parts?.port}`, scheme);
    } catch (error) {
      throw fail(dialErrorText(error));
    }
  }
  const record = `_${service.name}._tcp.${config.discoverySrv}`;
  let records: readonly SrvRecord[];
  try {
    records = await names.resolveSrv(record);
  } catch (error) {
    throw fail(srvErrorText(record, error));
  }
  const members: string[] = [];
  let lastError: Error | undefined;
  let others = 0;
  const sorted = records.toSorted((a, b) => a.priority - b.priority || (a.name < b.name ? -1 : 1) || a.port - b.port);
  for (const { name, port } of sorted) {
    const host = name.replace(/\.$/, "");
    let address: string;
    try {
      address = `${await names.resolveHost(host)}:${port}`;
    } catch (error) {
      lastError = fail(dialErrorText(error));
      continue;
    }
    const scheme = own.get(address);
    const url = `${service.scheme}://${host}:${port}`;
    if (scheme !== undefined && scheme !== service.scheme) {
      lastError = fail(
        `bootstrap at ${url} from DNS for ${service.name} has scheme mismatch with expected peer ${scheme}://${address}`,
      );
      continue;
    }
    members.push(`${scheme === undefined ? others++ : config.name}=${url}`);
  }
  if (members.length === 0 && lastError) throw lastError;
  return members;
}

/**
 * `etcd gateway start`: takes the members from a list or from the SRV records of a domain, listens, and forwards
 * connections. Flags, texts and exit codes match etcd.
 */
import { once } from "node:events";
import net from "node:net";
import { type Flags, flag } from "@etcd-ts/cli";
import { canonicalIp, listenHost, machineNames } from "@etcd-ts/client/net";
import { splitHostPort } from "../lib/net/listen-url.ts";
import { type SrvNames, systemSrvNames } from "../lib/net/srv.ts";
import { listenErrorText } from "../rpc/index.ts";
import { discoverMembers } from "./srv-discovery.ts";
import { type ProxyDeps, StartError, runStartCommand } from "./subcommand.ts";
import { type Target, TcpProxy } from "./tcp-proxy.ts";

const PORT_MAX = 65_535;

export interface GatewayNames extends SrvNames {
  /** Resolves a host to all its addresses; an IP address resolves to itself. */
  lookup(host: string): Promise<readonly string[]>;
}

export const systemGatewayNames: GatewayNames = {
  ...systemSrvNames,
  lookup: async (host) => (host === "" ? [] : machineNames.addressesOf(host)),
};

export interface GatewayDeps extends ProxyDeps {
  readonly names: GatewayNames;
}

const startFlags = () => [
  flag.string("listen-addr", "listen address", { default: "127.0.0.1:23790" }),
  flag.string("discovery-srv", "DNS domain used to bootstrap initial cluster"),
  flag.string("discovery-srv-name", "service name to query when using DNS discovery"),
  flag.bool("insecure-discovery", "accept insecure SRV records"),
  flag.string(
    "trusted-ca-file",
    "path to the client server TLS CA file for verifying the discovered endpoints when discovery-srv is provided.",
  ),
  flag.strings("endpoints", "comma separated etcd cluster endpoints", { default: "127.0.0.1:2379" }),
  flag.duration("retry-delay", "duration of delay before retrying failed endpoints", { default: "1m0s" }),
];

/** @param args the arguments after `gateway` */
export function runGateway(args: readonly string[], deps: GatewayDeps) {
  const command = { name: "gateway", startSummary: "start the gateway", flags: startFlags, start: startGateway };
  return runStartCommand(command, args, deps);
}

async function startGateway(flags: Flags, deps: GatewayDeps): Promise<{ stop(): Promise<void> }> {
  const logger = deps.logger("info");
  logger.info("Running: ", { args: deps.argv });
  let targets: readonly Target[] = await discoverMembers(flags, "trusted-ca-file", deps.names, logger);
  if (targets.length === 0) targets = flags.list("endpoints").map(targetOf);

  const listenAddress = flags.string("listen-addr");
  const listen = splitHostPort(listenAddress);
  if (!listen) throw new StartError(`failed to validate listen address: ${listenAddress}\n`);
  const own = await lookup(deps.names, listen.host, "failed to resolve listen host:");
  for (const { host, port } of targets) {
    const addresses = await lookup(deps.names, host, "failed to resolve endpoint host:");
    if (String(port) !== listen.port) continue;
    const itself = addresses.find((address) => own.includes(address));
    if (itself !== undefined) {
      throw new StartError(
        `SRV or endpoint (${host}:${port}->${itself}:${port}) should not resolve to the gateway listen addr (${listenAddress})\n`,
      );
    }
  }
  if (targets.length === 0) throw new StartError("no endpoints found\n");

  const listenPort = listenPortOf(listen.port);
  // Allow half-open connections, so that remaining data still reaches the other side before both are closed.
  const server = net.createServer({ allowHalfOpen: true });
  try {
    server.listen({ host: listenHost(listen.host), port: listenPort });
    await once(server, "listening");
  } catch (error) {
    throw new StartError(`${listenErrorText("tcp", listenAddress, error)}\n`, true);
  }
  const proxy = new TcpProxy({ ...deps, logger, targets, monitorIntervalMs: flags.milliseconds("retry-delay") });
  deps.ready(logger);
  proxy.serve(server);
  return {
    stop: async () => {
      proxy.stop();
      server.close();
      await once(server, "close");
    },
  };
}

/** Parses an endpoint. If it is a URL, only its host and port are used. */
function targetOf(endpoint: string): Target {
  const address = /^[A-Za-z][A-Za-z0-9+.-]*:\/\/([^/?#]+)/.exec(endpoint)?.[1] ?? endpoint;
  const parts = splitHostPort(address);
  if (!parts) throw new StartError(`error parsing endpoint ${JSON.stringify(address)}`);
  // Use the leading digits as the port, or 0 if that is not a valid port number.
  const port = Number.parseInt(parts.port, 10);
  return { host: parts.host, port: port > 0 && port <= PORT_MAX ? port : 0, priority: 0, weight: 0 };
}

/** Parses the listen port. Service names are not supported. */
function listenPortOf(text: string): number {
  if (!/^[+-]?\d*$/.test(text)) throw new StartError(`listen tcp: lookup tcp/${text}: unknown port\n`, true);
  const port = Number(text);
  if (!(port >= 0 && port <= PORT_MAX)) throw new StartError(`listen tcp: address ${text}: invalid port\n`, true);
  return port;
}

async function lookup(names: GatewayNames, host: string, errorPrefix: string): Promise<readonly string[]> {
  try {
    return (await names.lookup(host)).map((address) => canonicalIp(address) ?? address);
  } catch {
    throw new StartError(`${errorPrefix} ${host}\n`);
  }
}

/** Reaches a host through the proxy in `HTTPS_PROXY`, unless `NO_PROXY` exempts it, by the rules of Go. */
import { request } from "node:http";
import { BlockList, isIP, type Socket } from "node:net";
import { canonicalIp, isLoopback } from "./address.ts";
import { hostAndPort, type TcpAddress } from "./endpoint.ts";
import { TUNNEL_TIMEOUT_MS } from "./limits.ts";

/** With this header, a proxy of this process says why it has refused. */
export const CAUSE_HEADER = "etcd-ts-cause";

export interface HttpProxy extends TcpAddress {
  /** Value of the `Proxy-Authorization` header. */
  readonly authorization?: string | undefined;
  /** For a proxy of this process: what to do if it refuses a connection. */
  readonly advice?: string;
}

function isInSubnet(address: string, network: string, prefix: number): boolean {
  if (isIP(address) !== isIP(network) || prefix > (isIP(network) === 4 ? 32 : 128)) return false;
  const family = isIP(network) === 4 ? "ipv4" : "ipv6";
  const list = new BlockList();
  list.addSubnet(network, prefix, family);
  return list.check(address, family);
}

/** An entry is `*`, a subnet, an address, or a domain with its subdomains; `.domain` and `*.domain` are only those. */
function isExempt(entry: string, { host, port }: TcpAddress): boolean {
  if (entry === "*") return true;
  const address = canonicalIp(host);
  const [, network, prefix] = /^(.*)\/(\d+)$/.exec(entry) ?? [];
  if (network !== undefined) return address !== undefined && isInSubnet(address, network, Number(prefix));
  const [, name = entry, onlyPort] = /^(\[.*\]|[^:]*):(\d+)$/.exec(entry) ?? [];
  if (name === "" || (onlyPort !== undefined && Number(onlyPort) !== port)) return false;
  if (address !== undefined) return canonicalIp(name) === address;
  const domain = name.replace(/^\*\./, ".").replace(/\.$/, "");
  const wanted = host.toLowerCase().replace(/\.$/, "");
  return domain.startsWith(".") ? wanted.endsWith(domain) : wanted === domain || wanted.endsWith(`.${domain}`);
}

/** Returns the proxy for a host; undefined for a direct connection. Throws if the variable names no HTTP proxy. */
export function proxyFor(target: TcpAddress, env: NodeJS.ProcessEnv = process.env): HttpProxy | undefined {
  const text = (env["HTTPS_PROXY"] || env["https_proxy"])?.trim();
  if (!text || isLoopback(target.host)) return undefined;
  const exemptions = (env["NO_PROXY"] || env["no_proxy"] || "").toLowerCase().split(",");
  if (exemptions.some((entry) => isExempt(entry.trim(), target))) return undefined;
  const withScheme = text.includes("://") ? text : `http://${text}`;
  // The value is not shown, as it may contain a password.
  if (!/^https?:/i.test(withScheme) || !URL.canParse(withScheme)) {
    throw new Error(`HTTPS_PROXY is not of the form http://host:port; correct it, or add ${target.host} to NO_PROXY`);
  }
  // Like grpc-go, speaks plain HTTP to the proxy whatever the scheme is.
  const { protocol, hostname, port, username, password } = new URL(withScheme);
  const login = `${username}:${password}`.replace(/%([\da-f]{2})/gi, (_, hex: string) =>
    String.fromCharCode(Number.parseInt(hex, 16)),
  );
  return {
    host: hostname.replace(/^\[(.*)\]$/, "$1"),
    port: Number(port) || (protocol === "https:" ? 443 : 80),
    authorization: login === ":" ? undefined : `Basic ${Buffer.from(login, "latin1").toString("base64")}`,
  };
}

/** Turns a connection to a proxy into one to `target`. Destroys the socket if that fails. */
export function openTunnel(socket: Socket, proxy: HttpProxy, target: TcpAddress): Promise<void> {
  return new Promise((resolve, reject) => {
    const path = hostAndPort(target);
    const headers = { Host: path, ...(proxy.authorization ? { "Proxy-Authorization": proxy.authorization } : {}) };
    const asked = request({ method: "CONNECT", path, headers, createConnection: () => socket });
    asked.removeHeader("Connection");
    const fail = (reason: string, ownCause?: string): void => {
      clearTimeout(timer);
      socket.destroy();
      reject(new Error(ownCause ?? `proxyconnect ${hostAndPort(proxy)} (HTTPS_PROXY) to ${path}: ${reason}`));
    };
    const timer = setTimeout(() => fail("i/o timeout"), TUNNEL_TIMEOUT_MS).unref();
    asked.on("error", ({ message }) => fail(message));
    asked.once("connect", ({ statusCode, headers: answered }, _socket, head) => {
      const ownCause = proxy.advice ? answered[CAUSE_HEADER]?.toString() : undefined;
      if (statusCode !== 200) return fail(`the proxy answered with status ${statusCode}`, ownCause);
      clearTimeout(timer);
      if (head.length > 0) socket.unshift(head);
      resolve();
    });
    asked.end();
  });
}

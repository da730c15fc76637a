/** Parses the endpoints of clients. */
import { canonicalIp } from "./address.ts";

export interface TcpAddress {
  /** A name or an IP address, without brackets. */
  readonly host: string;
  readonly port: number;
}

export interface Endpoint extends TcpAddress {
  /** For a Unix socket, its path; `host` is then its last element without a port, and `port` is 0. */
  readonly path?: string;
  readonly isTls: boolean;
  /** Value of the `:authority` header. */
  readonly authority: string;
}

const DEFAULT_PORT = 443;

export const hostAndPort = ({ host, port }: TcpAddress): string => `${host.includes(":") ? `[${host}]` : host}:${port}`;

/**
 * Parses an endpoint as etcd's client does (client/v3/internal/endpoint). The scheme decides whether TLS is used;
 * without one, and for `unix`, `hasTls` does. Text that is no address becomes a host name that no look-up finds.
 */
export function parseEndpoint(given: string, hasTls: boolean): Endpoint {
  const text = given.trim();
  const [, socket, path] = /^(unixs?):(?:\/\/)?(.*)$/i.exec(text) ?? [];
  if (socket !== undefined && path !== undefined) {
    const authority = path.split("/").findLast((part) => part !== "") ?? "";
    const isTls = hasTls || socket.toLowerCase() === "unixs";
    return { path: path.replace(/^\/+/, "/"), host: authority.replace(/:\d+$/, ""), port: 0, isTls, authority };
  }
  const [, scheme, inUrl] = /^(https?):\/\/(?:[^/?#]*@)?([^/?#]*)/i.exec(text) ?? [];
  // gRPC's own syntax, such as dns:///host:port, names the address last.
  const address =
    inUrl?.replace("%25", "%") ?? text.replace(/^(?:dns|ipv[46]|passthrough):\/\/[^/]*\//, "").replace(/\/$/, "");
  const [, bracketed, plain, digits] = /^(?:\[([^\]]*)\]|([^:]*))(?::(\d*))?$/.exec(address) ?? [];
  // As in Go, a port alone means this machine.
  const host = (bracketed ?? plain ?? address) || (digits ? "localhost" : "");
  const port = digits ? Number(digits) : DEFAULT_PORT;
  const isTls = scheme === undefined ? hasTls : scheme.toLowerCase() === "https";
  return { host, port, isTls, authority: hostAndPort({ host: host.replace(/%.*$/, ""), port }) };
}

/** Returns a text that is equal for all spellings of an endpoint, whatever their scheme. Looks up no name. */
export function endpointKey(text: string): string {
  const { path, host, port } = parseEndpoint(text, false);
  return path ?? hostAndPort({ host: canonicalIp(host) ?? host.toLowerCase().replace(/\.$/, ""), port });
}

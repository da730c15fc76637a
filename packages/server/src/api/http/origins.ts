/**
 * Decides which web pages may call a port. A browser sends a simple POST or opens a WebSocket whatever the CORS headers
 * say, so the request itself must be refused. Both always have an `Origin`, also after DNS rebinding.
 */
import { isIP } from "node:net";
import type { TLSSocket } from "node:tls";
import { isLoopback } from "@etcd-ts/client/net";
import type { HttpHandler, HttpRequest, HttpResponse } from "../../rpc/index.ts";
import { httpError } from "./responses.ts";

const parseUrl = (text: string): URL | undefined => (URL.canParse(text) ? new URL(text) : undefined);

export const hostNamesOf = (urls: readonly string[]): string[] => urls.flatMap((url) => parseUrl(url)?.hostname ?? []);

/** Returns whether `--cors` has this origin. The flag needs a port, whereas browsers omit 80 and 443. */
export function isListedOrigin(cors: readonly string[], origin: string): boolean {
  if (cors.includes("*") || cors.includes(origin)) return true;
  return origin !== "null" && cors.some((listed) => parseUrl(listed)?.origin === origin);
}

/** Returns whether a page of another site has sent the request. `hosts` are names that the operator vouches for. */
export function isFromForeignPage({ headers, socket }: HttpRequest, hosts: readonly string[] = []): boolean {
  if (headers.origin === undefined) return false;
  const page = parseUrl(headers.origin);
  if (!page) return true;
  // No page is loaded from such a URL, but some WebSocket libraries send the one that they dial.
  if (page.protocol === "ws:" || page.protocol === "wss:") return false;
  if (isLoopback(page.hostname) || page.hostname.endsWith(".localhost")) return false;

  // Some WebSocket libraries send the server's own address. A page can have it too, if its name was rebound.
  const isOwnAddress = page.host === parseUrl(`${page.protocol}//${headers.host ?? headers[":authority"]}`)?.host;
  const isAddress = isIP(page.hostname.replace(/^\[|\]$/g, "")) !== 0;
  const isTls = (socket as Partial<TLSSocket>).encrypted === true;
  return !(isOwnAddress && (isAddress || isTls || hosts.includes(page.hostname)));
}

/** Returns whether the browser has added the user's token to the request of a page on another host. */
export function borrowsCookie({ headers }: HttpRequest): boolean {
  if (!/(?:^|;\s*)token=/.test(headers.cookie ?? "")) return false;
  return parseUrl(headers.origin ?? "")?.hostname !== parseUrl(`http://${headers.host}`)?.hostname;
}

export function refusePage(response: HttpResponse, advice = ""): void {
  httpError(response, 403, `requests from web pages of other sites are refused${advice}`);
}

/** Wraps the handler of a port that `--cors` does not apply to. */
export function withoutForeignPages<
  Request extends HttpRequest = HttpRequest,
  Response extends HttpResponse = HttpResponse,
>(handler: (request: Request, response: Response) => ReturnType<HttpHandler>): typeof handler {
  return (request, response) => (isFromForeignPage(request) ? refusePage(response) : handler(request, response));
}

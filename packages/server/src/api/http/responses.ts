/** Plain HTTP responses, in the forms of Go's net/http. */
import { posix } from "node:path";
import type { HttpRequest, HttpResponse, RequestTarget } from "../../rpc/index.ts";

export type Route = (request: HttpRequest, response: HttpResponse, target: RequestTarget) => void | Promise<void>;

export const TEXT = "text/plain; charset=utf-8";

/** Sends a complete response with its Content-Length. */
export function answer(
  response: HttpResponse,
  status: number,
  headers: Readonly<Record<string, string>>,
  body: string | Uint8Array,
): void {
  response.writeHead(status, { ...headers, "Content-Length": String(Buffer.byteLength(body)) });
  response.end(body);
}

export function sendText(response: HttpResponse, status: number, text: string): void {
  answer(response, status, { "Content-Type": TEXT, "X-Content-Type-Options": "nosniff" }, text);
}

/** Sends an error as Go's http.Error does: plain text that ends with a newline. */
export function httpError(response: HttpResponse, status: number, text: string): void {
  sendText(response, status, `${text}\n`);
}

export function notFound(response: HttpResponse, reason?: string): void {
  httpError(response, 404, reason === undefined ? "404 page not found" : `404 page not found: ${reason}`);
}

/** Returns whether the request has the allowed method; otherwise responds with 405. */
export function allowMethod(request: HttpRequest, response: HttpResponse, method: string): boolean {
  if (request.method === method) return true;
  response.setHeader("Allow", method);
  httpError(response, 405, "Method Not Allowed");
  return false;
}

/**
 * Redirects paths with `//`, `.` or `..` to their clean form, as Go's mux does. Returns false if the path is clean
 * already.
 */
export function redirectToCleanPath(
  request: HttpRequest,
  response: HttpResponse,
  { path, query }: RequestTarget,
): boolean {
  const clean = posix.normalize(path);
  if (clean === path || !path.startsWith("/")) return false;
  const location = encodeURI(clean).replace(/[?#]/g, encodeURIComponent);
  redirect(request, response, query.size > 0 ? `${location}?${query}` : location);
  return true;
}

export function redirect(request: HttpRequest, response: HttpResponse, location: string): void {
  const link = `<a href="${location.replaceAll("&", "&amp;")}">Moved Permanently</a>.\n\n`;
  const headers = { Location: location, "Content-Type": "text/html; charset=utf-8" };
  answer(response, 301, headers, request.method === "GET" ? link : "");
}

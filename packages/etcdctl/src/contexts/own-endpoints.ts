// Decides by their text alone whether endpoints are those of a context.
import { endpointKey, parseEndpoint } from "@etcd-ts/client/net";
import type { SavedContext } from "./file.ts";

/** Takes localhost for 127.0.0.1. */
const addressOf = (endpoint: string): string => endpointKey(endpoint).replace(/^localhost:/, "127.0.0.1:");

/** An address that is saved with TLS does not count without it, because a password would then travel in plain text. */
export function listsEndpoints(saved: SavedContext, endpoints: readonly string[]): boolean {
  const hasTls = saved.cacert !== undefined || saved.cert !== undefined || saved["insecure-transport"] === false;
  const isTls = (endpoint: string): boolean => parseEndpoint(endpoint, hasTls).isTls;
  const isListed = (given: string): boolean =>
    saved.endpoints.some((own) => addressOf(own) === addressOf(given) && (isTls(given) || !isTls(own)));
  return endpoints.every(isListed);
}

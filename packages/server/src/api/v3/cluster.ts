/** Cluster service: the member list and its changes. */
import { Cluster, EtcdError } from "@etcd-ts/client/wire";
import { PEER_URLS_CHARS_MAX } from "../../etcdserver/index.ts";
import { parseEtcdUrl } from "../../lib/net/listen-url.ts";
import { type ServiceRegistration, serve } from "../../rpc/index.ts";
import { type ApiDeps, callerOf } from "./context.ts";

/**
 * Returns the URLs in Go's normalized form. Refuses those that Go cannot parse: other members parse the stored URLs,
 * and would panic.
 */
function parsePeerUrls(urls: readonly string[]): string[] {
  try {
    if (urls.length === 0) throw new Error("no valid URLs given");
    if (urls.join("").length > PEER_URLS_CHARS_MAX) throw new Error("the URLs are too long");
    const texts = urls.map((url) => parseEtcdUrl(url).text);
    // The stored text must be valid too, or Go members stop when they apply it.
    for (const text of texts) parseEtcdUrl(text);
    return texts;
  } catch (error) {
    throw new EtcdError("MemberBadURLs", { cause: error });
  }
}

export function clusterService({ server }: ApiDeps): ServiceRegistration {
  return serve(Cluster, {
    memberAdd: (request, call) =>
      server.members.add({ ...request, peerUrls: parsePeerUrls(request.peerUrls).sort() }, callerOf(call)),
    memberRemove: (request, call) => server.members.remove(request, callerOf(call)),
    // Unlike etcd 3.5, validates the URLs. Like etcd, stores them as sent.
    memberUpdate(request, call) {
      parsePeerUrls(request.peerUrls);
      return server.members.update(request, callerOf(call));
    },
    memberList: (request, call) => server.members.list(request, callerOf(call)),
    memberPromote: (request, call) => server.members.promote(request, callerOf(call)),
  });
}

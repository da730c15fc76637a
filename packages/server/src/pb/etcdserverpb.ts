/**
 * The internal messages of etcdserverpb: InternalRaftRequest with its header, the v2 Request, and the WAL's Metadata.
 *
 * A normal entry contains an InternalRaftRequest or a v2 Request. Field 2 tells them apart: it is a message in
 * InternalRaftRequest, and the method name (a string) in a v2 Request. No method name can be decoded as that message.
 */
export * from "./gen/etcdserverpb.gen.ts";

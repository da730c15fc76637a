import { printVersion, versionFlag } from "@etcd-ts/cli";
import { ETCD_VERSION } from "@etcd-ts/server/storage";
import { command } from "../context.ts";

/** Ignores the output format, since scripts parse the text. */
export const version = () =>
  command("version")
    .summary("Print the version of etcdutl")
    .flags(versionFlag())
    .run(({ flags, io }) => printVersion(io, { name: "etcdutl", etcd: ETCD_VERSION }, flags.bool("verbose")));

import { printVersion, versionFlag } from "@etcd-ts/cli";
import { command } from "../context.ts";
import { version as versions } from "../version.ts";

export const version = () =>
  command("version")
    .summary("Print the version of etcdctl")
    .examples("etcdctl version")
    .flags(versionFlag())
    .run(({ flags, io }) => printVersion(io, { name: "etcdctl", etcd: versions.etcd }, flags.bool("verbose")));

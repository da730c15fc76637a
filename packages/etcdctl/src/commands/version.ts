import { isPerson } from "@etcd-ts/cli";
import { command } from "../context.ts";
import { version as versions } from "../version.ts";

export const version = () =>
  command("version")
    .summary("Print the version of etcdctl")
    .examples("etcdctl version")
    .run(({ io }) => {
      io.out.write(`etcdctl version: ${versions.etcd}\nAPI version: ${versions.api}\n`);
      const { bun, node } = process.versions;
      if (isPerson(io)) io.err.write(`(etcd-ts ${versions.own}, ${bun ? `Bun ${bun}` : `Node ${node}`})\n`);
    });

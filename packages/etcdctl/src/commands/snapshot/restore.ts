import { flag } from "@etcd-ts/cli";
import { command } from "../../context.ts";
import { runEtcdutl } from "../../etcdutl.ts";
import { deprecated } from "./deprecated.ts";

/** Flags passed on to etcdutl. */
const RESTORE_FLAGS = [
  "initial-memory-map-size",
  "name",
  "wal-dir",
  "initial-cluster",
  "initial-cluster-token",
  "initial-advertise-peer-urls",
  "skip-hash-check",
  "bump-revision",
  "mark-compacted",
];

/**
 * Unlike in etcdutl, --data-dir has a default. Unless ETCDUTL_BACKEND is set, writes a bbolt database, which both this
 * server and the original etcd accept.
 */
export const snapshotRestore = () =>
  command("restore", "<filename> [options]")
    .summary("Restore a snapshot into a data directory (use etcdutl)")
    .examples("etcdutl snapshot restore backup.db --data-dir=default.etcd")
    .completes("file")
    .flags(
      flag.string("data-dir", "data directory to create (default: NAME.etcd)", { isPath: true }),
      flag.string("wal-dir", "separate WAL directory", { isPath: true }),
      flag.string("initial-cluster", "members of the new cluster: NAME=URL, comma separated", {
        default: "default=http://localhost:2380",
      }),
      flag.string("initial-cluster-token", "token that distinguishes the new cluster from others", {
        default: "etcd-cluster",
      }),
      flag.string("initial-advertise-peer-urls", "peer URLs of this member", { default: "http://localhost:2380" }),
      flag.string("name", "name of this member", { default: "default" }),
      flag.bool("skip-hash-check", "do not check the hash at the end; files copied from a data directory have none"),
      flag.uint64("initial-memory-map-size", "accepted for compatibility"),
      flag.uint64("bump-revision", "increase the latest revision by this much"),
      flag.bool("mark-compacted", "mark revisions before the increased one as compacted; requires --bump-revision"),
    )
    .run(async (context, args) => {
      deprecated(context, "restore");
      const { flags, io } = context;
      const dataDir = flags.string("data-dir") || `${flags.string("name")}.etcd`;
      const passed = RESTORE_FLAGS.filter((name) => flags.changed(name) || name === "initial-memory-map-size").map(
        (name) => `--${name}=${flags.text(name)}`,
      );
      return runEtcdutl(context, ["snapshot", "restore", `--data-dir=${dataDir}`, ...passed], args, {
        ETCDUTL_BACKEND: io.env.ETCDUTL_BACKEND || "bbolt",
      });
    });

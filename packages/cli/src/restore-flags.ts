// The flags of a restore. etcdutl carries it out; two commands of etcdctl pass their flags on to it.
import { flag, inGroup } from "./flag.ts";
import { momentFlags, revisionFlag } from "./repository-flags.ts";

export const DEFAULT_PEER_URL = "http://localhost:2380";
export const DEFAULT_MEMBER_NAME = "default";
export const DEFAULT_TOKEN = "etcd-cluster";

export const backendFlag = () =>
  flag.string("backend", "database format to write: bbolt (default) for any etcd, lmdb for etcd-ts only", {
    isExtra: true,
    values: ["lmdb", "bbolt"],
  });

export const compactFlag = () =>
  flag.bool("compact", "leave out the history: keep only the current value of each key", { isExtra: true });

export const quotaFlag = () =>
  flag.int64(
    "quota-backend-bytes",
    "warn if the database exceeds this quota (default: the one in the backup, or 2 GiB)",
    { isExtra: true },
  );

/** @param isOfEtcdutl as in etcd 3.5, only that tool has a default size of the memory map */
export const restoreFlags = ({ isOfEtcdutl = false } = {}) => [
  ...inGroup(
    "The usual restore",
    flag.string("data-dir", "data directory to create, or with --replace that of the member (default: NAME.etcd)", {
      isPath: true,
    }),
    flag.string("wal-dir", "separate WAL directory", { isPath: true }),
    flag.bool("dry-run", "only print what would be done", { isExtra: true }),
    flag.bool("replace", "replace the stopped member in --data-dir, and keep its old data there", { isExtra: true }),
    flag.bool("yes", "with --replace, do not ask for confirmation on a terminal", { isExtra: true }),
  ),
  ...inGroup(
    "The new cluster",
    flag.string(
      "initial-cluster",
      "members of the new cluster: NAME=URL, comma separated; --replace and --all read them from the data",
      {
        default: `${DEFAULT_MEMBER_NAME}=${DEFAULT_PEER_URL}`,
      },
    ),
    flag.string(
      "initial-cluster-token",
      "token that distinguishes the new cluster from others; --replace and --all generate one",
      {
        default: DEFAULT_TOKEN,
      },
    ),
    flag.string("name", "name of this member; --replace reads it from the old data", { default: DEFAULT_MEMBER_NAME }),
    flag.string("initial-advertise-peer-urls", "peer URLs of this member; --replace reads them from the old data", {
      default: DEFAULT_PEER_URL,
    }),
    flag.bool("all", "restore every member, each into a subdirectory of --data-dir", {
      isExtra: true,
    }),
    flag.bool(
      "print-commands",
      "with --replace or --all, restore nothing and print the command to run on each machine",
      {
        isExtra: true,
      },
    ),
    flag.bool(
      "any-machine",
      "with --replace --print-commands, print one command for all machines, which finds each one's member and can be repeated",
      { isExtra: true },
    ),
    flag.bool(
      "drop-alarms",
      "leave out the snapshot's alarms, such as NOSPACE; use it for all members or for none. --replace adds it by itself, unless you set both --initial-cluster-token and --bump-revision for several members",
      { isExtra: true },
    ),
    flag.bool(
      "drop-short-leases",
      "leave out leases of at most 5 minutes and their keys, such as old leader keys and locks; use it for all members or for none. --replace and --all add it by themselves if they go back in time",
      { isExtra: true },
    ),
  ),
  ...inGroup(
    "Revision and size",
    flag.uint64(
      "bump-revision",
      "increase the latest revision by this much; for one member, requires --mark-compacted. Without it, --replace, --all and a restore of Kubernetes data into a cluster of one choose the amount",
    ),
    flag.bool("mark-compacted", "mark revisions before the bumped revision as compacted; requires --bump-revision"),
    flag.int64("snapshot-revision", "with --replace, refuse a snapshot that has another revision", { isExtra: true }),
    compactFlag(),
    quotaFlag(),
  ),
  ...inGroup(
    "From a backup repository",
    revisionFlag("restore this revision of a backup repository (default: the latest)"),
    ...momentFlags(),
  ),
  backendFlag(),
  flag.bool("skip-hash-check", "skip the integrity check; files copied from a data directory have no hash"),
  flag.uint64("initial-memory-map-size", "has no effect; accepted for compatibility", {
    default: isOfEtcdutl ? "10737418240" : "0",
  }),
];

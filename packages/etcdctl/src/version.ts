// The etcd version whose behaviour etcdctl reproduces.

export const version = {
  /** The etcdctl release that this tool is compatible with. */
  etcd: "3.5.36",
  api: "3.5",
} as const;

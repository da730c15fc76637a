/** Each job as a command of ours, and as a Bash script with etcd's tools. The scripts make none of our checks. */

export interface Job {
  readonly name: string;
  /** The hosts that lose their data first. */
  readonly emptied?: string;
  readonly command: string;
  readonly byHand?: string;
}

const ALL = "10.0.0.1 10.0.0.2 10.0.0.3";

/** For the scripts. They also have SNAPSHOT, and the folder REAL with etcd's programs. */
export const FUNCTIONS = `set -e
ssh() { command ssh -o ControlMaster=auto -o ControlPersist=1 -S "$PWD/%h" "$@"; }
retry() { until "$@"; do [ $SECONDS -lt 600 ] || exit 1; sleep 0.1; done; }
healthy() { retry $REAL/etcdctl endpoint health --command-timeout=1s; }
on_a() { ETCDCTL_ENDPOINTS=https://10.0.0.1:2379 $REAL/etcdctl "$@"; }
on_all() { local pids=() pid host; for host in ${ALL}; do "$@" $host & pids+=($!); done; for pid in \${pids[@]}; do wait $pid; done; }
id_of() { on_a member list | grep "//$1:2380" | cut -d, -f1; }
start_with() { ssh $1 "cp /run/etcd.env /run/usual; cat >>/run/etcd.env; systemctl start etcd; mv /run/usual /run/etcd.env"; }
add() {
  retry on_a member add $1 --learner --peer-urls=https://$2:2380 >added
  grep ^ETCD_ added | tr -d '"' | start_with $2
  retry on_a member promote $(id_of $2)
}
each_stopped() { for host in ${ALL}; do ssh $host "systemctl stop etcd && $1 && systemctl start etcd"; healthy; done; }
`;

export const RESTORE_BY_HAND = `
copy() { ssh $1 'cat >/var/lib/snapshot.db' <$SNAPSHOT; }
run() { ssh $2 "$1"; }
on_all copy
on_all run 'systemctl stop etcd'
on_all run '. /run/etcd.env && mv /var/lib/etcd /var/lib/old && '$REAL'/etcdutl snapshot restore /var/lib/snapshot.db \\
  --data-dir /var/lib/etcd --name $ETCD_NAME --initial-cluster $ETCD_INITIAL_CLUSTER --bump-revision 1000000000 \\
  --mark-compacted --initial-advertise-peer-urls $ETCD_INITIAL_ADVERTISE_PEER_URLS && chown -R etcd: /var/lib/etcd'
on_all run 'systemctl start etcd'
healthy`;

export const JOBS: readonly Job[] = [
  { name: "doctor", command: `doctor ${ALL}` },
  { name: "restart", command: `restart --pause 0s ${ALL}`, byHand: "each_stopped true" },
  {
    name: "defrag",
    command: `defrag --pause 0s ${ALL}`,
    byHand: 'each_stopped "$REAL/etcdutl defrag --data-dir /var/lib/etcd && chown -R etcd: /var/lib/etcd"',
  },
  {
    name: "join",
    emptied: "c",
    command: "join 10.0.0.3",
    byHand: "retry on_a member remove $(id_of 10.0.0.3); add c 10.0.0.3; healthy",
  },
  { name: "restore", command: `restore $SNAPSHOT ${ALL}`, byHand: RESTORE_BY_HAND },
  {
    name: "recover",
    emptied: "bc",
    command: `recover ${ALL}`,
    byHand: `ssh 10.0.0.1 systemctl stop etcd; echo ETCD_FORCE_NEW_CLUSTER=true | start_with 10.0.0.1
      add b 10.0.0.2; add c 10.0.0.3; healthy`,
  },
];

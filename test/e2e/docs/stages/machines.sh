# The manual's machines a, b and c: each is a folder, with a member on loopback. HERE is the machine that the reader
# is logged in to. ETCD is the program that members run, and FLAGS are their further flags.
declare -A CLIENT=([a]=http://127.0.0.1:2379 [b]=http://127.0.0.1:22379 [c]=http://127.0.0.1:32379)
declare -A PEER=([a]=http://127.0.0.1:2380 [b]=http://127.0.0.1:22380 [c]=http://127.0.0.1:32380)
declare -A PID
HERE=a ETCD=etcd FLAGS=

start() {
  mkdir -p $1/var/lib $1/etc/default
  touch $1/etc/default/etcd
  (
    set -a
    ETCD_NAME=$1 ETCD_DATA_DIR=$HOME/$1/var/lib/etcd ETCD_INITIAL_CLUSTER=$CLUSTER
    ETCD_LISTEN_CLIENT_URLS=${CLIENT[$1]} ETCD_ADVERTISE_CLIENT_URLS=${CLIENT[$1]}
    ETCD_LISTEN_PEER_URLS=${PEER[$1]} ETCD_INITIAL_ADVERTISE_PEER_URLS=${PEER[$1]}
    . $1/etc/default/etcd
    program=$(sed -n 's/^ExecStart=\(..*\)/\1/p' $1/etc/systemd/system/etcd.service.d/*.conf 2> /dev/null || true)
    exec ${program:-$ETCD} $FLAGS
  ) >> $1.log 2>&1 &
  PID[$1]=$!
}
signal() { for name in "${@:2}"; do kill -$1 ${PID[$name]} && wait ${PID[$name]} || true; done 2> /dev/null; }
stop() { signal TERM "$@"; }
crash() { signal KILL "$@"; }
healthy() { until command etcdctl endpoint health "$@"; do sleep 0.2; done; }

# Lays out the data directories as the unit's DynamicUser does.
link_data() { for name in "$@"; do mkdir -p $name/var/lib/private/etcd && ln -s private/etcd $name/var/lib/etcd; done; }

cluster() {
  CLUSTER=$(for name in "$@"; do echo $name=${PEER[$name]}; done | paste -sd,)
  for name in "$@"; do start $name; done
  export ETCDCTL_ENDPOINTS=${CLIENT[$1]}
  healthy --cluster
}

# As with Type=notify, a start returns when the member serves.
systemctl() {
  case $1 in
    start | enable) start $HERE && ETCDCTL_ENDPOINTS=${CLIENT[$HERE]} healthy ;;
    stop) stop $HERE ;;
  esac
}


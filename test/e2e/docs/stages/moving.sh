@shows server/moving.md
# The members run the real etcd until a unit's drop-in names another program.
ETCD=$ETCD_REAL_BIN/etcd
cluster a b c
export ETCDCTL_ENDPOINTS=${CLIENT[a]},${CLIENT[b]},${CLIENT[c]}
etcdctl put /config/color blue

# These machines have no SSH, so a function takes the turns of `cluster restart --run COMMAND HOST...`.
etcdctl() {
  if [ "${*:1:3}" = "cluster restart --run" ]; then take_turns "${@:4}"; else command etcdctl "$@"; fi
}
take_turns() {
  for HERE in "${@:2}"; do
    stop $HERE
    HERE=$HERE sh -c "$1"
    start $HERE
    healthy --cluster
  done
}

## Move one member at a time
@block
etcdctl put /config/color green

## Move back to etcd
@block
etcdctl get /config/color

## Kubernetes with kubeadm
# A stopped cluster can be converted at once.
stop a b c
for name in a b c; do etcdutl migrate --data-dir $name/var/lib/etcd --to lmdb; done
etcdutl inspect {a,b,c}/var/lib/etcd

# A snapshot moves a cluster too, there and back.
for next in "$ETCD_REAL_BIN/etcd" etcd; do
  ETCD=etcd
  for name in a b c; do start $name; done
  healthy --cluster
  ETCDCTL_ENDPOINTS=${CLIENT[a]} etcdctl snapshot save move.db
  stop a b c
  rm -rf restored {a,b,c}/var/lib/etcd
  etcdutl snapshot restore move.db --all --initial-cluster $CLUSTER --data-dir restored
  ETCD=$next
  for name in a b c; do mv restored/$name $name/var/lib/etcd && start $name; done
  healthy --cluster
  etcdctl get /config/color
  stop a b c
done

# Stands in for the kubelet: runs the command of the manifest with the programs of its image, and records when the
# readiness probe succeeds.
start_pod() {
  local manifest=node/etc/kubernetes/manifests/etcd.yaml command image program
  image=$(sed -n 's/^    image: //p' $manifest)
  mapfile -t command < <(sed -n 's/^    - --/--/p' $manifest)
  case $image in etcd-ts:*) program=etcd ;; *) program=$ETCD_REAL_BIN/etcd ;; esac
  $program "${command[@]}" >> kubelet.log 2>&1 &
  PID[node]=$!
  until node -e 'fetch(process.argv[1]).then(({ ok }) => process.exit(ok ? 0 : 1), () => process.exit(1))' \
    http://127.0.0.1:2381/readyz; do sleep 0.1; done
  echo "${image%:*} is ready" >> ready.txt
}
# The command runs twice, as it does when a failed run is repeated.
take_turns() {
  stop node
  HERE=node sh -c "$1"
  HERE=node sh -c "$1"
  start_pod
}
mkdir -p node/etc/kubernetes/manifests
sed -E "s,/(etc/kubernetes|var/lib/etcd),$HOME/node&,g" > node/etc/kubernetes/manifests/etcd.yaml << 'END'
@manifest
END
start_pod
@block
diff node/etc/kubernetes/{etcd-go,manifests/etcd}.yaml || true

## Upgrade etcd-ts
cat ready.txt

#> "/config/color\ngreen\n"
#> "These are 3 of the 3 voting members"
#> "restored 3 members of the new cluster"
#> ">     image: etcd-ts:"
#> ">     runAsUser: 0"
#> "registry.k8s.io/etcd is ready\netcd-ts is ready\nregistry.k8s.io/etcd is ready\n"

@shows moving.md
# The members run the real etcd until a unit's drop-in names another program.
ETCD=$ETCD_REAL_BIN/etcd
cluster a b c
export ETCDCTL_ENDPOINTS=${CLIENT[a]},${CLIENT[b]},${CLIENT[c]}
etcdctl put /config/color blue

## Move one member at a time
for HERE in c b a; do
  @block
done
etcdctl put /config/color green

## Move back to etcd
for HERE in c b a; do
  @block
done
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

# Stands in for the kubelet: runs the command of the manifest with the programs of its image, stops it when the manifest
# changes or disappears, and records when the readiness probe succeeds.
HERE=node
kubelet() {
  local current= next pid= command image program
  trap '[ -z "$pid" ] || kill $pid; wait; exit' TERM
  while true; do
    next=$(cat node/etc/kubernetes/manifests/etcd.yaml 2> /dev/null || true)
    if [ "$next" != "$current" ]; then
      current=$next
      [ -z "$pid" ] || { kill $pid; wait $pid || true; }
      pid=
      if [ -n "$current" ]; then
        image=$(sed -n 's/^    image: //p' <<< "$current")
        mapfile -t command < <(sed -n 's/^    - --/--/p' <<< "$current")
        case $image in etcd-ts:*) program=etcd ;; *) program=$ETCD_REAL_BIN/etcd ;; esac
        $program "${command[@]}" >> kubelet.log 2>&1 &
        pid=$!
        until node -e 'fetch(process.argv[1]).then(({ ok }) => process.exit(ok ? 0 : 1), () => process.exit(1))' \
          http://127.0.0.1:2381/readyz; do sleep 0.1; done
        echo "${image%:*} is ready" >> ready.txt
      fi
    fi
    sleep 0.1
  done
}
mkdir -p node/etc/kubernetes/manifests
sed -E "s,/(etc/kubernetes|var/lib/etcd),$HOME/node&,g" > node/etc/kubernetes/manifests/etcd.yaml << 'END'
@manifest
END
kubelet &
until [ -f ready.txt ]; do sleep 0.1; done

## Upgrade etcd-ts
diff node/etc/kubernetes/etcd-{go,ts}.yaml || true
until [ "$(wc -l < ready.txt)" = 3 ]; do sleep 0.1; done
cat ready.txt

#> "/config/color\ngreen\n"
#> "These are 3 of the 3 voting members"
#> "restored 3 members of the new cluster"
#> ">     image: etcd-ts:"
#> ">     runAsUser: 0"
#> "registry.k8s.io/etcd is ready\netcd-ts is ready\nregistry.k8s.io/etcd is ready\n"

@shows operating/salvage.md
link_data a
FLAGS=--quota-backend-bytes=1000000
cluster a
for i in 1 2 3 4 5; do etcdctl put "key$i" "value $i"; done
crash a
etcdutl migrate --data-dir a/var/lib/etcd --to bbolt
dd if=/dev/zero of=a/var/lib/etcd/member/snap/db bs=4096 count=2 conv=notrunc 2> /dev/null

## 2. Restore the snapshot
@block
echo "after the restore: $(etcdctl get key5 --print-value-only)"

## If something is in doubt
head -c 20000 /dev/zero | tr '\0' x | etcdctl put /registry/configmaps/shop/prices
etcdctl snapshot save whole.db
head -c -32 whole.db > bare.db
at=$(grep -m1 -obUa shop/prices bare.db | cut -d: -f1)
dd if=/dev/zero of=bare.db bs=4096 seek=$((at / 4096 + 2)) count=1 conv=notrunc 2> /dev/null
etcdutl salvage bare.db --dry-run || echo "exit code $?"

## An embedded etcd that exits on NOSPACE
while head -c 300000 /dev/zero | etcdctl put large; do :; done
stop a
etcdutl verify a/var/lib/etcd
@block
systemctl start etcd
echo "after the recovery: $(etcdctl put small 1)"

#> "after the restore: value 5"
#> "exit code 20"
#> "the alarm NOSPACE is raised"
#> "after the recovery: OK"

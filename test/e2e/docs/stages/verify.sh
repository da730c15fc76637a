@shows operating/salvage.md#Check a member for damage
link_data a
cluster a
for i in 1 2 3 4 5; do etcdctl put "key$i" "value $i"; done

## Check a member for damage
@block
etcdutl verify --data-dir a/var/lib/etcd -w json > verify.json
cp -rH a/var/lib/etcd damaged.etcd
printf X | dd of=damaged.etcd/member/wal/0000000000000000-0000000000000000.wal bs=1 seek=200 conv=notrunc 2> /dev/null
etcdutl verify --data-dir damaged.etcd || echo "exit code $?"
cp -rH a/var/lib/etcd row.etcd
LC_ALL=C sed -i 's/value 5/value X/' row.etcd/member/snap/db.lmdb
etcdutl verify --data-dir row.etcd || true

## Save a stopped member
mv a/var/lib/etcd/member/wal a/wal
ln -s $HOME/a/wal a/var/lib/etcd/member/wal
@block
etcdutl get offline.db key4
[ ! -L a/var/lib/etcd.* ]
[ ! -L a/var/lib/etcd.*/member/wal ]

#> "rename it to db.lmdb.damaged, and start the member"
#> "/var/lib/etcd/member/snap/db.lmdb (lmdb): 11 rows, revision 6, index "
#> "\nclean\n"
#> "exit code 10"
#> "value 4\n"

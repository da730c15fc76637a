link_data a b c
cluster a b c
etcdctl put /config/color blue
etcdctl snapshot save --compress backup.db.gz
etcdctl put /config/color "written after the backup"
crash a b c

## 1. Stop all members, and set their data aside
for HERE in a b c; do
  @block
done
HERE=a
ls a/var/lib/etcd.*/member/wal

## 3. Start the members
for name in a b c; do cp -a restored/$name/member $name/var/lib/etcd/; done
start b
start c
@block
etcdctl get /config/color

## Restore on separate machines
HERE=machine
@block
# Each machine runs its line, here in a folder of its own.
for name in a b c; do
  grep -e "--name $name " commands.txt | sed "s|$HOME/machine|$HOME/machine-$name|" | bash
done
etcdutl inspect machine-{a,b,c}/var/lib/etcd

## Write a snapshot file from a backup repository
etcdctl backup run backup.etcd --once
@block
etcdutl get restore.db /config/color -w json

#> "\"value\":\"Ymx1ZQ==\""
#> "would restore 3 members of the new cluster "
#> "restored 3 members of the new cluster "
#> " above the snapshot. The revision follows the clock"
#> "/config/color\nblue\n"
#> "# on the machine of c:\netcdutl snapshot restore backup.db.gz "
#> "These are 3 of the 3 voting members"

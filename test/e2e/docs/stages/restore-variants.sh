cluster a b c
etcdctl put /config/color blue
etcdctl snapshot save --compress backup.db.gz

## Restore into new directories
HERE=machine
@block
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
#> "restored 3 members of the new cluster "
#> "These are 3 of the 3 voting members"

@shows operating/without-ssh.md#Restore into new directories
cluster a b c
etcdctl put /config/color blue
etcdctl snapshot save --compress backup.db.gz

## Restore into new directories
HERE=machine
@block
etcdutl snapshot restore backup.db.gz --all --data-dir $HOME/machine/var/lib/etcd --print-commands > commands.txt
# Each machine runs its line, here in a folder of its own.
for name in a b c; do
  grep -e "--name $name " commands.txt | sed "s|$HOME/machine|$HOME/machine-$name|" | bash
done
etcdutl inspect machine-{a,b,c}/var/lib/etcd

#> "restored 3 members of the new cluster "
#> "These are 3 of the 3 voting members"

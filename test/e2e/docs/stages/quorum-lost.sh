@shows operating/without-ssh.md#Recover from a lost quorum
link_data a b c
cluster a b c
HERE=b
export ETCDCTL_ENDPOINTS=${CLIENT[b]}
etcdctl put /config/color blue
# c fails, and the other two continue. Then the machine of a is lost with its disk.
crash c
healthy
etcdctl put /config/color green
etcdctl get /config/color
crash a
rm -r a
mkdir b/mnt && cp -aH c/var/lib/etcd b/mnt/etcd-of-c

## 1. Find the newest data directory
@block

## 2. Write a snapshot
# The disk of c is lost as well.
rm -r c b/mnt
etcdutl inspect b/var/lib/etcd
{
  @block
} | tee report.txt || [ $? = 20 ]

## 3. Restore the snapshot
grep -e "--print-commands" report.txt | sh > plan.txt
for name in a b c; do grep -e "--name $name " plan.txt | sed "s|$HOME/b/|$HOME/$name/|" | sh; done
for name in a b c; do start $name; done
for name in a b c; do ETCDCTL_ENDPOINTS=${CLIENT[$name]} healthy; done
ETCDCTL_ENDPOINTS=${CLIENT[a]} etcdctl get /config/color --print-value-only | sed 's/^/a serves /'

#> "These are 2 of the 3 voting members"
#> "from directory 1, the newest"
#> "a serves green"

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

## 2. See whether the quorum is really lost
[ ! -L b/var/lib/etcd.* ]

## 3. Continue with the most recent data directory
# The disk of c is lost as well.
rm -r c b/mnt
etcdutl inspect b/var/lib/etcd
@block
etcdctl get /config/color

## 4. Add members again
# A learner with a wrong peer URL is not promoted, and can be removed.
WRONG=$(etcdctl member add c --learner --peer-urls=http://127.0.0.1:42380 | awk '/^Member/ {print $2}')
etcdctl member promote $WRONG && exit 1
etcdctl member remove $WRONG
@block
# The cluster has its quorum before the new member starts.
etcdctl put /config/color red
mkdir -p c/etc/default && grep ^ETCD_ new-member.txt > c/etc/default/etcd
start c

#> "These are 2 of the 3 voting members"
#> "from directory 1, the newest"
#> "/config/color\ngreen\n"
#> " promoted in cluster "

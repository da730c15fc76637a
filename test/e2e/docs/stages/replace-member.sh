@shows operating/without-ssh.md#Replace a member
cluster a b c
export ETCDCTL_ENDPOINTS=${CLIENT[a]},${CLIENT[b]}
etcdctl put key value
crash c
rm -r c

## 1. Remove the member, and add it again
etcdctl member replace c --dry-run
etcdctl member replace "$(etcdctl member list | grep ', b, ' | cut -d, -f1)" || echo "exit code $?"
{
  @block
} | tee new-member.txt

## 2. Start the new member
mkdir -p c/etc/default && grep ^ETCD_ new-member.txt > c/etc/default/etcd
HERE=c
@block
healthy --cluster

# The same steps add a member.
until etcdctl member remove "$(etcdctl member list | grep ', c, ' | cut -d, -f1)"; do sleep 0.2; done
crash c
rm -r c
# A learner with a wrong peer URL is not promoted, and can be removed.
until WRONG=$(etcdctl member add c --learner --peer-urls=http://127.0.0.1:42380); do sleep 0.2; done
WRONG=$(awk '/^Member/ {print $2}' <<< "$WRONG")
etcdctl member promote $WRONG && exit 1
etcdctl member remove $WRONG
etcdctl member add c --learner --peer-urls=${PEER[c]} | tee new-member.txt
mkdir -p c/etc/default && grep ^ETCD_ new-member.txt > c/etc/default/etcd
start c
until etcdctl member promote "$(awk '/^Member/ {print $2}' new-member.txt)"; do sleep 0.2; done

#> " promoted in cluster "
#> "2 of 2 voters answer, 2 are needed\n2. add c at http://"
#> "Error: this would stop the cluster: without that member, 1 of 2 voters answer, 2 are needed; member "
#> "ETCD_NAME=\"c\"\n"

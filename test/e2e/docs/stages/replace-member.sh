cluster a b c
export ETCDCTL_ENDPOINTS=${CLIENT[a]},${CLIENT[b]}
etcdctl put key value
crash c
rm -r c

## 1. See the plan
@block
@block
etcdctl member replace "$(etcdctl member list | grep ', b, ' | cut -d, -f1)" || echo "exit code $?"

## 3. Start the new member
mkdir -p c/etc/default && grep ^ETCD_ new-member.txt > c/etc/default/etcd
HERE=c

#> "2 of 2 voters answer, 2 are needed\n2. add c at http://"
#> "Error: this would stop the cluster: without that member, 1 of 2 voters answer, 2 are needed; member "
#> "ETCD_NAME=\"c\"\n"

@shows operating/slow-cluster.md#See the load
cluster a
while etcdctl put /jobs/1 "$(date)"; do etcdctl put /config/color blue; done > writes.log 2>&1 &

#> "1 of 1 members answer, leader a, revision "
#> "  (all keys)\n"
#> "  /jobs/\n"

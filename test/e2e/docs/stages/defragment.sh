@shows operating/defragment.md
cluster a b c
for i in 1 2 3; do head -c 600000 /dev/zero | tr '\0' y | etcdctl put /jobs/report; done
etcdctl compaction --physical "$(etcdctl put /config/color white -w json | grep -o '"revision":[0-9]*' | grep -o '[0-9]*')"

#> "on 3 of 3 members"

FLAGS="--quota-backend-bytes 8000000"
cluster a
etcdctl put /config/color blue
for i in 1 2 3 4; do etcdctl put /jobs/$i "$(printf '%0100000d' $i)"; done

## Which keys take up the database?
@block
@block
etcdctl put /jobs/5 "$(printf '%0100000d' 5)"

## What has changed between two snapshots?
etcdctl del /jobs/1
etcdctl put /config/color green

## The database is full
while head -c 1000000 /dev/zero | tr '\0' x | etcdctl put /jobs/report; do true; done
@block
@block
@block
etcdctl put /config/color red

#> "(all keys)"
#> "+100 kB"
#> "~ /config/color\n- /jobs/1\n"
#> "compacted the history"
#> "alarm:NOSPACE"
#> "disarmed the alarm: writes are accepted again\nOK\n"

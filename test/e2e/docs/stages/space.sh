@shows operating/space.md
FLAGS="--quota-backend-bytes 8000000"
cluster a
etcdctl put /config/color blue

## The database is full
while head -c 1000000 /dev/zero | tr '\0' x | etcdctl put /jobs/report; do true; done
etcdctl alarm list
@block
etcdctl put /config/color red

## Which keys take up the database?
etcdctl del /jobs/report
for i in 1 2 3 4; do etcdctl put /jobs/$i "$(printf '%0100000d' $i)"; done
@block
etcdctl space --top 1000 -w json > monday.json
etcdctl snapshot save monday.db
etcdctl put /jobs/5 "$(printf '%0100000d' 5)"
etcdctl space --since monday.json
etcdctl put /config/color green
etcdctl del /jobs/1
etcdctl snapshot save tuesday.db
etcdutl diff monday.db tuesday.db --keys

#> "(all keys)"
#> "+100 kB"
#> "~ /config/color\n- /jobs/1\n"
#> "compacted the history"
#> "alarm:NOSPACE"
#> "disarmed the alarm: writes are accepted again\nOK\n"

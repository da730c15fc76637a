@shows operating/deletions.md
cluster a
for i in $(seq 40); do echo "{\"key\":\"/apisix/routes/$i\",\"value\":\"route\"}"; done > routes.jsonl
etcdctl import routes.jsonl
for key in /heartbeat /config/db; do etcdctl put $key old; done
etcdctl del --prefix /apisix/

## If the history has been compacted
for i in 1 2 3; do echo "{\"key\":\"/gateway/routes/$i\",\"value\":\"route\"}"; done | etcdctl import -
etcdctl snapshot save last-night.db
etcdctl del --prefix /gateway/
etcdctl compaction 8
@block
@block
etcdctl put /heartbeat new
etcdctl put /heartbeat newer
etcdctl del /config/db
etcdctl put /config/db new
etcdctl revert --deletion=12 || true
etcdctl revert --deletion=12 --replace=/config/db

#> "revision 5: 40 keys under /apisix/routes/ (40 missing)\n  etcdctl "
#> "Restoring 40 keys under /apisix/routes/, as before revision 5.\n"
#> "Verdict, read back from the cluster:\n  40 restored: /apisix/routes/1, /apisix/routes/10, /apisix/routes/11, /apisix/routes/12, /apisix/routes/13, and 35 more\n"
#> "after revision 7: 3 keys under /gateway/routes/ (3 missing)\n  etcdctl "
#> "3 keys put, 0 keys deleted\n"
#> "  1 replaced by a new one:\n    /config/db\n"
#> "Error: 1 key is not back. To put the old ones in the place of those that exist, repeat the command with --replace=/config/db\n"
#> "  1 restored: /config/db\n"

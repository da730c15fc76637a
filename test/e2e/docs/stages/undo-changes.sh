@shows operating/deletions.md#Undo a change
cluster a
etcdctl backup run repository --once
etcdctl put /config/app '{"image": "app:1", "replicas": 2}'
etcdctl put /config/db '{"host": "db1"}'
etcdctl put /config/app '{"image": "app:2", "replicas": 2}'

## Restore a prefix
etcdctl del --prefix /config/
etcdctl put /config/new 'written after the accident'

## Take keys from a backup
etcdctl backup run repository --once

#> ", /config/db: DELETE\n"
#> "/config/new: DELETE\n"
#> "  - image: \"app:1\"\n  + image: \"app:2\"\n"
#> "1 key put, 0 keys deleted\nTo undo, go back to revision 4: etcdctl "
#> " revert --rev=4 --unchanged-since=5 /config/app\n"
#> "/config/app\n{\"image\": \"app:1\", \"replicas\": 2}\n"
#> "revision 6: DELETE\n"
#> "/config/app: PUT 33 bytes\n/config/db: PUT 15 bytes\n"
#> "/config/db\n{\"host\": \"db1\"}\n/config/new\nwritten after the accident\n"

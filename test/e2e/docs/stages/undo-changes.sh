cluster a
etcdctl put /config/app '{"image": "app:1", "replicas": 2}'
etcdctl put /config/db '{"host": "db1"}'

## Restore one key
etcdctl put /config/app '{"image": "app:2", "replicas": 2}'

## Restore a prefix
etcdctl del --prefix /config/
etcdctl put /config/new 'written after the accident'

## If the history is about to be compacted
@block
# Pasted again after the compaction, the export must leave the saved file alone.
etcdctl compaction 7
set +e
@page undo-changes.md#If the history is about to be compacted
set -e
[ -s before.jsonl ]

#> "  - image: \"app:1\"\n  + image: \"app:2\"\n"
#> "1 key put, 0 keys deleted\nTo undo, go back to revision 4: etcdctl "
#> " revert --rev=4 --unchanged-since=5 /config/app\n"
#> "/config/app\n{\"image\": \"app:1\", \"replicas\": 2}\n"
#> "revision 6: DELETE\n"
#> "/config/app: PUT 33 bytes\n/config/db: PUT 15 bytes\n"
#> "/config/db\n{\"host\": \"db1\"}\n/config/new\nwritten after the accident\n"

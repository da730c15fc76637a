@shows operating/keys.md#Read a snapshot or a backup
cluster a
etcdctl put /config/color red
etcdctl put /config/color blue
etcdctl del /config/color
etcdctl snapshot save backup.db

#> "revision 4: DELETE\nrevision 3: PUT 4 bytes\n  - red\n  + blue\nrevision 2: PUT 3 bytes\n  + red\n"
#> "/config/color\nblue\n"

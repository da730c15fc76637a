cluster a
etcdctl put /config/color red
etcdctl put /config/color blue
etcdctl del /config/color
etcdctl snapshot save backup.db

#> "revision 4: DELETE\nrevision 3: PUT 4 bytes\n  - red\n  + blue\nrevision 2: PUT 3 bytes\n  + red\n"
#> "/config/color\nblue\n"
#> "1 key put, 0 keys deleted\n"
#> "2  PUT     /config/color  \"red\"\n3  PUT     /config/color  \"blue\"\n4  DELETE  /config/color\n"

cluster a
etcdctl put /config/color blue
etcdctl backup run repository --once
etcdctl put /config/color green
etcdctl del --prefix /config/
etcdctl backup run repository --once

#> ", /config/color: PUT 5 bytes\n"
#> ", /config/color: DELETE\n"
#> "/config/color\ngreen\n"
#> "1 key put, 0 keys deleted\n"
#> "Using revision 3 of repository"
#> "Nothing was changed."

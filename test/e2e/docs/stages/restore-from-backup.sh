cluster a
etcdctl put /config/color blue
etcdctl backup run repository --once
etcdctl put /config/color green
etcdctl del --prefix /config/
etcdctl backup run repository --once

#> "  3  PUT     /config/color  \"green\"\n"
#> "  4  DELETE  /config/color\n"
#> "/config/color\ngreen\n"
#> "1 key put, 0 keys deleted\n"
#> "Using revision 3 of repository"
#> "restored 3 members of the new cluster"

cluster a
etcdctl put /config/color blue

## Run it
etcdctl backup run repository --once
etcdctl put /config/color green
etcdctl del --prefix /config/

#> "revisions 2 to 4 (chain 1, cluster "
#> "  3  PUT     /config/color  \"green\"\n"
#> "  4  DELETE  /config/color\n"
#> "/config/color\ngreen\n"
#> "1 key put, 0 keys deleted\n"
#> "Using revision 3 of repository"
#> "OK: revision 4 can be restored, as of "
#> "restored 3 members of the new cluster"
#> "as the cluster had\nclean\n"
#> "Would remove 0 of 1 bases"

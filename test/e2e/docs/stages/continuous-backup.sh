@shows operating/continuous-backup.md
cluster a
etcdctl put /config/color blue
etcdctl backup run repository --once
etcdctl put /config/color green
etcdctl del --prefix /config/

#> "revisions 2 to 4 (chain 1, cluster "
#> "The backup is not running; it was last seen at "
#> "OK: revision 4 can be restored, as of "
#> "as the cluster had\nclean\n"

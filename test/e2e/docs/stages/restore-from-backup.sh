@shows operating/restore-cluster.md#Restore to a point in time
cluster a
etcdctl put /config/color blue
etcdctl backup run repository --once
etcdctl put /config/color green
etcdctl del --prefix /config/
etcdctl backup run repository --once

## Which backup do you have?
etcdutl get restore.db /config/color
etcdutl snapshot restore repository --rev 3 --data-dir a/var/lib/etcd --replace --dry-run

#> "green\n"
#> "Using revision 3 of repository"
#> "Nothing was changed."

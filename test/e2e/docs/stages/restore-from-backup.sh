@shows operating/restore-cluster.md
cluster a
etcdctl put /config/color blue
etcdctl backup run repository --once
etcdctl put /config/color green
etcdctl del --prefix /config/
etcdctl backup run repository --once

## Restore to a point in time
@block
etcdutl get restore.db /config/color
etcdutl snapshot restore repository --rev 3 --data-dir a/var/lib/etcd --replace --dry-run

#> "green\n"
#> "Using revision 3 of repository"
#> "Nothing was changed."

@shows operating/contexts.md
cluster a
unset ETCDCTL_ENDPOINTS

## Guard a cluster
etcdctl put /config/color red < /dev/null || true
etcdctl put /config/color blue --confirm prod
etcdctl --context look del /config/color || true
etcdctl --context look get /config/color

#> "prod *, http://127.0.0.1:"
#> "is protected; add --confirm=prod\n"
#> "is read-only\n/config/color\nblue\n"
#> "Context look removed\n"

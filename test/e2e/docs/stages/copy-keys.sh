@shows operating/keys.md#Copy keys
cluster b
cluster a
etcdctl put /config/app '{"replicas": 2}'
printf '\377\000' | etcdctl put /config/icon

## Import
export ETCDCTL_ENDPOINTS=${CLIENT[b]}

#> "{\"key\":\"/config/icon\",\"value\":{\"base64\":\"/wA=\"}}\n"
#> "/config/app: PUT 15 bytes\n/config/icon: PUT 2 bytes\n"
#> "2 keys put, 0 keys deleted\nTo undo, go back to revision 1: etcdctl "
#> " revert --rev=1 --unchanged-since=2 --prefix /config/\n"
#> "--prefix /config/\n/config/app\n\n/config/icon\n"

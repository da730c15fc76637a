@shows operating/deletions.md#Restore a Kubernetes namespace or object
cluster a
# test/e2e/kubernetes has a real control plane. These are the writes of one that stores JSON.
store() { etcdctl put /registry/$1 "{\"apiVersion\":\"$2\",\"kind\":\"$3\",\"metadata\":{\"uid\":\"$3\"${4:-}}}"; }
store namespaces/shop v1 Namespace
store deployments/shop/web apps/v1 Deployment
store namespaces/shop v1 Namespace ',"deletionTimestamp":"2026-01-01T00:00:00Z"'
etcdctl del /registry/deployments/shop/web
etcdctl del /registry/namespaces/shop

## 3. Preview, then restore
mv saved-*.db saved.db
etcdctl compaction 6

## Restore by name
etcdctl del /registry/deployments/shop/web

#> "Restoring namespace shop: 1 Deployment, as before revision 4.\n"
#> "Verdict, read back from the cluster:\n  2 restored: deployments/web in shop, namespaces/shop\n"
#> "Restoring deployments/web in shop as of revision 3, just before the deletion of namespaces/shop began.\n"
#> "Restoring namespaces/shop as of revision 3, just before its deletion began.\n"
#> "This would put 2 keys and delete 0 keys.\n"
#> "2 keys put, 0 keys deleted\n"
#> " revert --namespace=shop --undo=7-8:"
#> "1 key put, 0 keys deleted\n"

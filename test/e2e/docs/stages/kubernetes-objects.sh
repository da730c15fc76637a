@shows operating/keys.md#Read Kubernetes objects
cluster a
# A Deployment, and then a changed version of it, in the format of the API server.
base64 -d << END | etcdctl put /registry/deployments/default/web
azhzAAoVCgdhcHBzL3YxEgpEZXBsb3ltZW50El8KJAoDd2ViGgdkZWZhdWx0OAFCBgiAsZHSBloKCgNhcHASA3dlYhI1CAISDAoK
CgNhcHASA3dlYhojCgxaCgoDYXBwEgN3ZWISExIRCgN3ZWISCm5naW54OjEuMjgaABoAIgA=
END
base64 -d << END | etcdctl put /registry/deployments/default/web
azhzAAoVCgdhcHBzL3YxEgpEZXBsb3ltZW50El8KJAoDd2ViGgdkZWZhdWx0OAJCBgiAsZHSBloKCgNhcHASA3dlYhI1CAMSDAoK
CgNhcHASA3dlYhojCgxaCgoDYXBwEgN3ZWISExIRCgN3ZWISCm5naW54OjEuMjkaABoAIgA=
END

## Encrypted values
etcdctl get /registry/deployments/default/web -w yaml
cat web.yaml

#> "      spec:\n        replicas: 3\n"
#> "  - spec.template.spec.containers[0].image: \"nginx:1.28\"\n  + spec.template.spec.containers[0].image: \"nginx:1.29\"\n"
#> "apiVersion: apps/v1\nkind: Deployment\n"
#> "spec:\n  replicas: 2\n"

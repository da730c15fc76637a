# An application with owners, a volume and a node port, and a namespace whose name starts alike.
{ apiVersion: v1, kind: Namespace, metadata: { name: store } }
---
{ apiVersion: v1, kind: Namespace, metadata: { name: store-db } }
---
{ apiVersion: v1, kind: ConfigMap, metadata: { name: neighbour, namespace: store-db } }
---
{ apiVersion: v1, kind: Secret, metadata: { name: neighbour, namespace: store-db } }
---
{ apiVersion: v1, kind: Secret, metadata: { name: login, namespace: store }, stringData: { password: made-up } }
---
{ apiVersion: example.com/v1, kind: Shelf, metadata: { name: top, namespace: store } }
---
apiVersion: v1
kind: Service
metadata: { name: front, namespace: store }
spec: { type: NodePort, selector: { app: front }, ports: [{ port: 80, nodePort: 30123 }] }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: front, namespace: store }
spec:
  replicas: 2
  selector: { matchLabels: { app: front } }
  template:
    metadata: { labels: { app: front } }
    spec: { containers: [{ name: front, image: "example.invalid/front:1" }] }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: stock, namespace: store }
spec:
  selector: { matchLabels: { app: stock } }
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Delete }
  template:
    metadata: { labels: { app: stock } }
    spec: { containers: [{ name: stock, image: "example.invalid/stock:1" }] }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], storageClassName: stock, resources: { requests: { storage: 1Gi } } }
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: stock }
spec:
  capacity: { storage: 1Gi }
  accessModes: [ReadWriteOnce]
  storageClassName: stock
  persistentVolumeReclaimPolicy: Retain
  csi: { driver: disks.example.com, volumeHandle: stock }
---
apiVersion: batch/v1
kind: Job
metadata: { name: count, namespace: store }
spec: { template: { spec: { restartPolicy: Never, containers: [{ name: count, image: "example.invalid/count:1" }] } } }

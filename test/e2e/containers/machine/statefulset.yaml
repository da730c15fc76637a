# Three members of the real etcd, as user 1001. The machine has no pod network, so each has its own address and client port.
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: etcd }
spec:
  replicas: 3
  podManagementPolicy: Parallel
  persistentVolumeClaimRetentionPolicy: { whenScaled: Delete }
  selector:
    matchLabels: { app: etcd }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        storageClassName: ""
        resources:
          requests: { storage: 1Gi }
  template:
    metadata:
      labels: { app: etcd }
    spec:
      hostNetwork: true
      automountServiceAccountToken: false
      securityContext: { runAsUser: 1001, runAsGroup: 1001, fsGroup: 1001 }
      containers:
        - name: member
          image: localhost/etcd:real
          imagePullPolicy: Never
          env:
            - name: INDEX
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
          command:
            - etcd
            - --name=etcd-$(INDEX)
            - --data-dir=/bitnami/etcd/data
            - --listen-client-urls=http://0.0.0.0:1237$(INDEX)
            - --advertise-client-urls=http://127.0.1.1$(INDEX):1237$(INDEX)
            - --listen-peer-urls=http://127.0.1.1$(INDEX):2380
            - --initial-advertise-peer-urls=http://127.0.1.1$(INDEX):2380
            - --initial-cluster=etcd-0=http://127.0.1.10:2380,etcd-1=http://127.0.1.11:2380,etcd-2=http://127.0.1.12:2380
          volumeMounts:
            - { name: data, mountPath: /bitnami/etcd }
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: volume-0 }
spec:
  local: { path: /claims/0 }
  accessModes: [ReadWriteOnce]
  capacity: { storage: 1Gi }
  nodeAffinity:
    { required: { nodeSelectorTerms: [matchExpressions: [{ key: kubernetes.io/hostname, operator: Exists }]] } }
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: volume-1 }
spec:
  local: { path: /claims/1 }
  accessModes: [ReadWriteOnce]
  capacity: { storage: 1Gi }
  nodeAffinity:
    { required: { nodeSelectorTerms: [matchExpressions: [{ key: kubernetes.io/hostname, operator: Exists }]] } }
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: volume-2 }
spec:
  local: { path: /claims/2 }
  accessModes: [ReadWriteOnce]
  capacity: { storage: 1Gi }
  nodeAffinity:
    { required: { nodeSelectorTerms: [matchExpressions: [{ key: kubernetes.io/hostname, operator: Exists }]] } }

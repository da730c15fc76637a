# Backs up the etcd of a kubeadm control plane into S3. A pod runs beside each member: one writes, the others stand by.
# Build the image from the Dockerfile, push it to your registry, and name it below. Then:
#
#   kubectl -n kube-system create secret generic etcd-backup \
#     --from-literal=REPOSITORY=s3://backups/etcd --from-literal=ETCDCTL_RECIPIENT=age1... \
#     --from-literal=AWS_ACCESS_KEY_ID=... --from-literal=AWS_SECRET_ACCESS_KEY=...
#   kubectl apply -f etcd-backup.yaml
#
# The Secret may hold any other variable of etcd-backup.env. It is lost with the cluster, so keep a copy of the S3 keys
# elsewhere, beside the age key.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: etcd-backup
  namespace: kube-system
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: etcd-backup
  template:
    metadata:
      labels:
        app.kubernetes.io/name: etcd-backup
    spec:
      # Reaches the local member and S3 while the cluster's own network and DNS are down.
      hostNetwork: true
      dnsPolicy: Default
      automountServiceAccountToken: false
      enableServiceLinks: false
      priorityClassName: system-node-critical
      nodeSelector:
        node-role.kubernetes.io/control-plane: ""
      tolerations:
        - operator: Exists
      containers:
        - name: backup
          image: etcd-ts
          command: [etcdctl, backup, run, $(REPOSITORY)]
          args:
            - --standby
            - --keep-within=7d
            - --keep-weekly=4
            - --listen-metrics=[$(HOST_IP)]:9379
            - --endpoints=https://127.0.0.1:2379
            - --cacert=/pki/ca.crt
            - --cert=/pki/client.crt
            - --key=/pki/client.key
          envFrom:
            - secretRef: { name: etcd-backup }
          env:
            # Named here, so that the pod does not start without them.
            - name: REPOSITORY
              valueFrom:
                secretKeyRef: { name: etcd-backup, key: REPOSITORY }
            - name: ETCDCTL_RECIPIENT
              valueFrom:
                secretKeyRef: { name: etcd-backup, key: ETCDCTL_RECIPIENT }
            - name: HOST_IP
              valueFrom:
                fieldRef: { fieldPath: status.hostIP }
          ports:
            - { name: metrics, containerPort: 9379 }
          # No limit: a large deletion is one message, which has to fit into memory.
          resources:
            requests: { cpu: 50m, memory: 200Mi }
          securityContext:
            # Only root can read kubeadm's keys.
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
            seccompProfile: { type: RuntimeDefault }
          volumeMounts:
            - { name: ca, mountPath: /pki/ca.crt, readOnly: true }
            - { name: cert, mountPath: /pki/client.crt, readOnly: true }
            - { name: key, mountPath: /pki/client.key, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        # Single files, because their folder also has the key of the CA.
        - name: ca
          hostPath: { path: /etc/kubernetes/pki/etcd/ca.crt, type: File }
        - name: cert
          hostPath: { path: /etc/kubernetes/pki/etcd/healthcheck-client.crt, type: File }
        - name: key
          hostPath: { path: /etc/kubernetes/pki/etcd/healthcheck-client.key, type: File }
        - name: tmp
          emptyDir: {}

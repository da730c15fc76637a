# Backs up the etcd of a kubeadm control plane into S3. A pod runs beside each member: one writes, the others stand by.
# In a clone of the repository, build the image and push it to your registry. Then create the Secret, and apply this file:
#
#   IMAGE=registry.example.com/etcd-ts:0.17.0
#   docker buildx build --push --tag $IMAGE .
#   kubectl -n kube-system create secret generic etcd-backup \
#     --from-literal=ETCDCTL_ENDPOINTS=https://10.0.0.1:2379,https://10.0.0.2:2379,https://10.0.0.3:2379 \
#     --from-literal=REPOSITORY=s3://backups/etcd --from-literal=ETCDCTL_RECIPIENT=age1... \
#     --from-literal=AWS_ACCESS_KEY_ID=... --from-literal=AWS_SECRET_ACCESS_KEY=...
#   sed "s|image: etcd-ts$|image: $IMAGE|" deploy/etcd-backup.yaml | kubectl apply -f -
#
# The Secret may hold any variable of etcd-backup.env, and takes precedence over the ConfigMap below. Files that a variable
# names go into the optional Secret etcd-backup-files, which is mounted at /etc/etcd. Pods read variables only at their start.
# The Secret is lost with the cluster, so keep a copy of the S3 keys elsewhere, beside the private age key.
# Keep /etc/kubernetes there too: see "What a snapshot does not hold" in docs/operating/nightly-backup.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: etcd-backup
  namespace: kube-system
data:
  ETCDCTL_KEEP_WITHIN: 7d
  ETCDCTL_KEEP_WEEKLY: "4"
  ETCDCTL_STANDBY: "true"
  # The member on the same node. If it loses its data and starts as a new cluster, the backup turns to the others.
  ETCDCTL_ENDPOINTS: https://127.0.0.1:2379
  ETCDCTL_CACERT: /pki/ca.crt
  ETCDCTL_CERT: /pki/client.crt
  ETCDCTL_KEY: /pki/client.key
---
# Lets Prometheus find the pods, by the annotations or by a ServiceMonitor for the label.
apiVersion: v1
kind: Service
metadata:
  name: etcd-backup
  namespace: kube-system
  labels:
    app.kubernetes.io/name: etcd-backup
  annotations:
    prometheus.io/scrape: "true"
    prometheus.io/port: "9379"
spec:
  clusterIP: None
  # The metrics of a failing backup matter most.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: etcd-backup
  ports:
    - { name: metrics, port: 9379, targetPort: metrics }
---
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
      # Reaches the members and S3 while the cluster's own network and DNS are down.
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
            - --listen-metrics=[$(HOST_IP)]:9379
          # The later source wins.
          envFrom:
            - configMapRef: { name: etcd-backup }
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
          # A large deletion keeps the process busy for seconds. Only five minutes without an answer restart it.
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 30
            timeoutSeconds: 15
            failureThreshold: 10
          # Ready while the newest restore point is under five minutes old. A broken update therefore stops at its first pod.
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            timeoutSeconds: 15
          resources:
            requests: { cpu: 50m, memory: 200Mi, ephemeral-storage: 1Gi }
            # A deletion is one message, which has to fit into memory. That of a million keys takes under 1 GB.
            limits: { memory: 2Gi }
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
            - { name: files, mountPath: /etc/etcd, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        # Single files, because their folder also has the key of the CA.
        - name: ca
          hostPath: { path: /etc/kubernetes/pki/etcd/ca.crt, type: File }
        - name: cert
          hostPath: { path: /etc/kubernetes/pki/etcd/healthcheck-client.crt, type: File }
        - name: key
          hostPath: { path: /etc/kubernetes/pki/etcd/healthcheck-client.key, type: File }
        - name: files
          secret: { secretName: etcd-backup-files, optional: true, defaultMode: 256 }
        # On the node's disk. A verification needs twice the size of the database.
        - name: tmp
          emptyDir: { sizeLimit: 20Gi }

# A pod that only waits, so that `kubectl exec` can run etcdctl and etcdutl beside an etcd whose image has no shell.
# docs/operating/containers.md has the steps. They replace the name, the image, and the volume `data`.
apiVersion: v1
kind: Pod
metadata:
  name: etcd-tools
  labels:
    app.kubernetes.io/name: etcd-tools
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    # Use the values of etcd's pods. These are those of Bitnami's chart.
    runAsUser: 1001
    runAsGroup: 1001
    fsGroup: 1001
    runAsNonRoot: true
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: tools
      image: etcd-ts
      command: [sleep, infinity]
      workingDir: /tmp
      resources:
        requests: { cpu: 50m, memory: 128Mi }
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
      volumeMounts:
        - { name: data, mountPath: /volume }
        - { name: tmp, mountPath: /tmp }
  volumes:
    - name: data
      emptyDir: {} # stands for the claim of a member
    # Takes the copy of the snapshot.
    - name: tmp
      emptyDir: {}

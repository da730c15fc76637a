#!/usr/bin/env bash
# Starts a control plane of one node from kubeadm's own manifests. Only pods with hostNetwork run.
set -euo pipefail
[ "$0" = /scripts/control-plane.sh ] && [ -e /ready ] || { echo "this runs only inside machine.sh" >&2; exit 2; }
rm -rf /etc/kubernetes /var/lib/{etcd,kubelet} /root/.config
# kubeadm refuses an address of loopback, so the only interface gets one that is reserved for documentation.
address=192.0.2.10
ip address replace $address/32 dev lo
mkdir -p /etc/containerd /etc/cni/net.d /var/lib/kubelet /etc/kubernetes/manifests /root/.kube
[ -s /etc/machine-id ] || tr -d - < /proc/sys/kernel/random/uuid > /etc/machine-id
echo '{"cniVersion": "0.4.0", "name": "none", "plugins": [{"type": "loopback"}]}' > /etc/cni/net.d/none.conflist
cat > /etc/containerd/config.toml << END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
disable_hugetlb_controller = true
cni.bin_dir = "/usr/lib/cni"
END
setsid -f containerd < /dev/null > /var/log/containerd.log 2>&1
until ctr version > /dev/null 2>&1; do sleep 0.5; done
for file in $(find /images -type f); do ctr -n k8s.io images import "$file" > /dev/null && rm "$file"; done

cat > /root/kubeadm.yaml << END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: $address}
nodeRegistration: {name: node1, criSocket: "unix:///run/containerd/containerd.sock", imagePullPolicy: Never}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $(kubeadm version -o short | grep -oE 'v[0-9]+\.[0-9]+\.[0-9]+')
imageRepository: localhost
encryptionAlgorithm: ECDSA-P256
etcd: {local: {imageTag: $(/opt/real/etcd --version | awk 'NR == 1 {print $3}')-0}}
END
for phase in "certs all" "kubeconfig all" "etcd local" "control-plane all"; do
  kubeadm init phase $phase --config /root/kubeadm.yaml > /dev/null
done
# Elections time out on a busy machine.
sed -i -E -e 's,(image: localhost[^:]*):.*,\1:real,' -e '/imagePullPolicy:/d' -e 's/--leader-elect=true/--leader-elect=false/' \
  -e '/^    image: /a\    imagePullPolicy: Never' /etc/kubernetes/manifests/*.yaml
cp /etc/kubernetes/super-admin.conf /root/.kube/config

cat > /var/lib/kubelet/config.yaml << END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates: {KubeletInUserNamespace: true}
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
staticPodPath: /etc/kubernetes/manifests
authentication: {x509: {clientCAFile: /etc/kubernetes/pki/ca.crt}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: []
evictionHard: {memory.available: 0%, nodefs.available: 0%, nodefs.inodesFree: 0%, imagefs.available: 0%, imagefs.inodesFree: 0%}
imageGCHighThresholdPercent: 100
makeIPTablesUtilChains: false
failSwapOn: false
oomScoreAdj: 0
maxOpenFiles: 4096
END
systemctl start kubelet
until kubectl get node node1 > /dev/null 2>&1; do sleep 1; done

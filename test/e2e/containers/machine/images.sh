#!/usr/bin/env bash
# Builds the Dockerfile, installs its tools on the machine, and makes stand-ins for the images of etcd and Kubernetes.
set -euo pipefail
[ "$0" = /scripts/images.sh ] && [ -e /ready ] || { echo "this runs only inside machine.sh" >&2; exit 2; }
export BUILDAH_ISOLATION=chroot

image() { # its name, a command that fills $root, and its settings
  local name=$1 fill=$2 box
  shift 2
  box=$(buildah from scratch)
  root=$(buildah mount "$box")
  eval "$fill"
  buildah config --env PATH=/usr/local/bin:/usr/bin:/usr/sbin "$@" "$box"
  buildah commit --quiet --rm --disable-compression "$box" "$name" > /dev/null
}
alone() { # programs, which get their libraries but no shell
  install -D -t "$root/usr/local/bin" "$@"
  install -d -m 1777 "$root/tmp"
  install -D /lib64/ld-linux-x86-64.so.2 "$root/lib64/ld-linux-x86-64.so.2"
  { ldd "$@" || true; } 2> /dev/null | grep -oP '(?<=\s)/\S+(?= \(0x)' | sort -u | xargs -r cp --parents -L -t "$root" || true
}

image base 'cp -a /base/. $root' --env npm_config_offline=true --env npm_config_cache=/npm-cache
buildah build --pull-never --format docker --volume /npm-cache:/npm-cache --build-arg BASE=localhost/base --tag etcd-ts /src
box=$(buildah from --pull-never etcd-ts)
cp -a "$(buildah mount "$box")/usr/local/." /usr/local
buildah rm "$box"
for name in etcdctl etcdutl; do ln -s $name /usr/local/bin/$name-ts; done
image etcd:real 'alone /opt/real/*'
image pause:1 'alone /usr/bin/catatonit' --entrypoint '["catatonit", "-P"]'
for name in apiserver controller-manager scheduler; do image kube-$name:real "alone /opt/kube/kube-$name"; done

# containerd imports these.
mkdir -p /images
for name in $(buildah images --format '{{.Name}}:{{.Tag}}' | grep -v -e /base: -e '<none>'); do
  buildah push --quiet "$name" "docker-archive:/images/$(basename "${name%:*}").tar:$name"
done

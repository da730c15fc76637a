#!/usr/bin/env bash
# A machine of its own for podman, containerd and a kubelet, made of Debian's and conda-forge's packages. It has its own root
# folder, namespaces and cgroups, a read-only /proc/sys, and only loopback. So it changes nothing outside, and can pull no image.
# Needs root on Debian 12, with cgroups of version 1.
#
#   machine.sh prepare DIR          downloads the packages, once, and copies this checkout. Only this step uses the network.
#   machine.sh start DIR [--user]   starts the machine. The kubelet needs --user, which adds a user namespace.
#   machine.sh run DIR WORDS...     runs a command in it. There, /scripts is the folder `machine` beside this file.
#   machine.sh stop DIR             ends all its processes, and removes its cgroups.
set -euo pipefail
verb=$1 self=$(realpath "$0")
here=$(dirname "$self")
mkdir -p "$2"
dir=$(realpath "$2")
root=$dir/machine
shift 2

# Prints one new cgroup in each hierarchy. Each lies below that of the caller, whose limits thus stay in force.
groups() {
  local name path
  while IFS=: read -r _ name path; do
    name=${name#name=}
    echo "/sys/fs/cgroup/${name:-unified}${path%/}/etcd-ts-${dir##*/}"
  done < /proc/self/cgroup
}
join() { for group in $(< "$dir/cgroups"); do echo $BASHPID > "$group/cgroup.procs"; done; }

# A minimal Debian with Node 26 stands in for the image node:26-slim.
make_base() {
  rm -rf "$dir"/{bootstrap,debian,node}
  mkdir -p "$dir/bootstrap/cache"
  (cd "$dir/bootstrap" && apt-get -qq -o APT::Sandbox::User=root download debootstrap && dpkg-deb -x debootstrap_*.deb .)
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p)
  DEBOOTSTRAP_DIR=$dir/bootstrap/usr/share/debootstrap unshare --mount --pid --fork "$dir/bootstrap/usr/sbin/debootstrap" \
    --cache-dir="$dir/bootstrap/cache" --variant=minbase bookworm "$dir/debian" "$mirror" > /dev/null
  rm -rf "$dir"/debian/var/cache/apt/archives/*.deb "$dir"/debian/var/lib/apt/lists/* "$dir"/debian/usr/share/{doc,man,locale}
  micromamba create --quiet --yes --prefix "$dir/node" --channel conda-forge nodejs=26 > /dev/null
  cp -a "$dir/node" "$dir/debian/opt/node"
  ln -s /opt/node/bin/{node,npm} "$dir/debian/usr/local/bin/"
  echo prefix=/usr/local > "$dir/debian/opt/node/lib/node_modules/npm/npmrc"
  chroot "$dir/debian" useradd --create-home --uid 1000 node
  mkdir -p "$dir/debs/partial"
  apt-get -qq -o Dir::State::status="$dir/debian/var/lib/dpkg/status" -o Dir::Cache::archives="$dir/debs" -o APT::Sandbox::User=root \
    install --download-only --no-install-recommends podman buildah runc containerd catatonit iproute2 procps curl jq
  touch "$dir/has-base"
}

case $verb in
prepare)
  [ -e "$dir/has-base" ] || make_base
  rm -rf "$root" "$dir/warm"
  cp -a "$dir/debian" "$root"
  # The packages are unpacked, so that none of their scripts runs.
  for deb in "$dir"/debs/*.deb; do dpkg-deb --fsys-tarfile "$deb" | tar -x --keep-directory-symlink -C "$root"; done
  mkdir -p "$root"/{src,scripts,base,opt/real,opt/kube,etc/containers}
  cp "$ETCD_REAL_BIN"/etcd{,ctl,utl} "$root/opt/real/"
  kube=$(dirname "$(realpath "$(command -v kubeadm)")")
  cp "$kube"/kube{let,adm,ctl,-apiserver,-controller-manager,-scheduler} "$root/opt/kube/"
  tar -c -C "$here/../../.." --exclude=.git --exclude=node_modules --exclude=dist --exclude='dist-*' . | tar -x -C "$root/src"
  # npm's cache lets the Dockerfile run without a network.
  cp -a "$root/src" "$dir/warm"
  (
    cd "$dir/warm"
    export npm_config_cache=$dir/npm-cache PATH=$dir/node/bin:$PATH
    npm ci --ignore-scripts
    mkdir global && cd global
    npm install --ignore-scripts --prefix . $(node -p 'Object.entries(require("../packages/etcd-ts/package.json").optionalDependencies).map((e) => e.join("@")).join(" ")')
  ) > /dev/null
  cp -a "$dir/npm-cache" "$root/"
  rm -rf "$dir/warm"
  cp "$here/machine/containers.conf" "$root/etc/containers/"
  ;;
start)
  groups > "$dir/cgroups"
  for group in $(< "$dir/cgroups"); do
    mkdir -p "$group"
    [ ! -e "$group/cpuset.cpus" ] || for file in cpus mems; do cat "$group/../cpuset.$file" > "$group/cpuset.$file"; done
  done
  as=()
  if [ "${1-}" = --user ]; then
    unshare --user sleep 120 < /dev/null &> /dev/null &
    holder=$!
    until [ "$(readlink /proc/$holder/ns/user)" != "$(readlink /proc/self/ns/user)" ]; do sleep 0.1; done
    for map in uid_map gid_map; do echo "0 0 65536" > /proc/$holder/$map; done
    as=(nsenter --user --target $holder)
  fi
  rm -f "$root/ready"
  (join; exec setsid "${as[@]}" unshare --mount --pid --net --uts --ipc --cgroup --fork --kill-child "$self" init "$dir") < /dev/null > "$dir/init.log" 2>&1 &
  outer=$!
  until [ -e "$root/ready" ]; do
    kill -0 $outer 2> /dev/null || { cat "$dir/init.log" >&2; exit 1; }
    sleep 0.1
  done
  [ -z "${holder-}" ] || kill $holder
  echo $(< /proc/$outer/task/$outer/children) "${1-}" > "$dir/pid"
  ;;
init)
  mount --bind "$root" "$root"
  cd "$root"
  mount --bind -o ro "$here/machine" scripts
  mount --bind -o ro "$dir/debian" base
  mount -t proc proc proc
  mount --bind -o ro proc/sys proc/sys
  mount -t sysfs -o ro sysfs sys
  mount -t tmpfs tmpfs sys/fs/cgroup
  while IFS=: read -r _ name _; do
    at=sys/fs/cgroup/${name#name=}
    [ -n "$name" ] || at+=unified
    mkdir "$at"
    case $name in
      "") mount -t cgroup2 none "$at" ;;
      name=*) mount -t cgroup -o "none,$name" none "$at" ;;
      *) mount -t cgroup -o "$name" none "$at" ;;
    esac
  done < /proc/self/cgroup
  mount -t tmpfs -o mode=755 tmpfs run
  mount -t tmpfs -o mode=755 tmpfs dev
  mkdir dev/pts dev/shm
  for device in null zero full random urandom tty; do touch dev/$device && mount --bind /dev/$device dev/$device; done
  mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
  mount -t tmpfs tmpfs dev/shm
  for link in pts/ptmx:ptmx /proc/self/fd:fd fd/0:stdin fd/1:stdout fd/2:stderr; do ln -s "${link%:*}" "dev/${link#*:}"; done
  hostname node1
  ip link set lo up
  : > etc/resolv.conf
  echo "127.0.0.1 localhost node1" > etc/hosts
  pivot_root . mnt
  hash -r
  umount -l /mnt
  mount --make-rshared /
  touch /ready
  # A test that was killed cannot stop the machine.
  exec /usr/bin/catatonit -- sleep 7200
  ;;
run)
  read -r pid user < "$dir/pid"
  join
  exec nsenter --target "$pid" $user --mount --pid --net --uts --ipc --cgroup \
    env -i HOME=/root TERM=dumb PATH=/scripts/bin:/usr/local/bin:/usr/bin:/usr/sbin:/opt/kube "$@"
  ;;
stop)
  read -r pid _ < "$dir/pid"
  kill -9 "$pid"
  while [ -e "/proc/$pid" ]; do sleep 0.2; done
  for group in $(< "$dir/cgroups"); do
    for _ in {1..50}; do find "$group" -depth -type d -exec rmdir {} + 2> /dev/null && break || sleep 0.2; done
  done
  rm "$dir/pid"
  ;;
esac

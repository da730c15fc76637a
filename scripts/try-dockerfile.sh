#!/usr/bin/env bash
# Builds the Dockerfile with buildah, on a stand-in for its base image: a minimal Debian with this machine's Node and npm.
# Then starts the image's command in a network of its own, waits for its health check, and runs a backup in the image.
# Needs root on Debian, buildah, debootstrap and iproute2.
#
#   scripts/try-dockerfile.sh [DEBIAN]    DEBIAN: a folder that debootstrap has filled; by default a new one
set -euo pipefail
cd "$(dirname "$0")/.."
if [ -z "${TRY_FOLDER-}" ]; then
  TRY_FOLDER=$(mktemp -d)
  export TRY_FOLDER
  trap 'rm -rf "$TRY_FOLDER"' EXIT
  # All mounts and processes end with these namespaces.
  unshare --mount --pid --fork --mount-proc --kill-child "$0" "$@"
  exit
fi
export BUILDAH_ISOLATION=chroot
buildah() { command buildah --root "$TRY_FOLDER/images" --runroot "$TRY_FOLDER/run" --storage-driver overlay "$@"; }

debian=${1:-$TRY_FOLDER/debian}
if [ ! -d "$debian" ]; then
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p)
  debootstrap --variant=minbase --include=libstdc++6,libatomic1 trixie "$debian" "$mirror" > /dev/null
fi
base=$(buildah from scratch)
root=$(buildah mount "$base")
cp -a "$debian/." "$root"
cp "$(realpath "$(command -v node)")" "$root/usr/local/bin/node"
mkdir -p "$root/usr/local/lib/node_modules"
cp -a "$(dirname "$(realpath "$(command -v npm)")")/.." "$root/usr/local/lib/node_modules/npm"
ln -s ../lib/node_modules/npm/bin/npm-cli.js "$root/usr/local/bin/npm"
chroot "$root" useradd --create-home --uid 1000 node
# The build reaches npm's registry as this machine does.
mkdir -p "$root/etc/ssl"
cat /etc/ssl/certs/ca-certificates.crt ${NODE_EXTRA_CA_CERTS:+"$NODE_EXTRA_CA_CERTS"} > "$root/etc/ssl/machine.crt"
buildah config --env PATH=/usr/local/bin:/usr/bin:/bin --env NODE_EXTRA_CA_CERTS=/etc/ssl/machine.crt \
  --env npm_config_registry="$(npm config get registry)" "$base"
buildah commit --quiet --rm --disable-compression "$base" stand-in

buildah build --pull-never --format docker --build-arg BASE=localhost/stand-in --tag etcd-ts .

container=$(buildah from --pull-never localhost/etcd-ts)
setting() { buildah inspect --type image localhost/etcd-ts | node -p "JSON.parse(fs.readFileSync(0)).Docker.config.$1.join('\n')"; }
mapfile -t server < <(setting Cmd)
mapfile -t check < <(setting 'Healthcheck.Test.slice(1)')
export -f buildah
export container
unshare --net bash -euc '
  ip link set lo up
  inside() { buildah run "$container" -- "$@"; }
  inside "${@:2:$1}" > "$TRY_FOLDER/server.log" 2>&1 &
  for _ in {1..60}; do inside "${@:$1+2}" 2> /dev/null && break; sleep 1; done
  inside etcdctl put foo bar || { tail -3 "$TRY_FOLDER/server.log"; exit 1; }
  inside sh -c "etcdctl backup run /tmp/backup --once && etcdctl backup verify /tmp/backup"
' _ "${#server[@]}" "${server[@]}" "${check[@]}"

#!/usr/bin/env bash
# Runs the Dockerfile without Docker: each stage uses a copy-on-write view of this machine instead of the base image.
# Then starts the container's command in a network of its own, waits for the health check, and writes a key. Needs
# Linux, root, Node and npm; everything disappears with the process.
set -euo pipefail
cd "$(dirname "$0")/.."
if [ "${1-}" != inside ]; then exec unshare --mount --pid --fork --kill-child "$0" inside; fi
mount -t tmpfs none /mnt

# Runs a command in the current stage: in_stage USER FOLDER COMMAND...
in_stage() {
  chroot "$root" setpriv --reuid "$1" --regid "$1" --clear-groups --reset-env \
    env PATH="$PATH" bash -euc 'cd "$0"; exec "$@"' "${@:2}"
}

new_stage() {
  root=/mnt/$1/root user=root folder=/
  mkdir -p "/mnt/$1"/{root,upper,work}
  mount -t overlay overlay -o "lowerdir=/,upperdir=/mnt/$1/upper,workdir=/mnt/$1/work" "$root"
  mount -t proc proc "$root/proc"
  mount --rbind /dev "$root/dev"
  # The user of the base image.
  chroot "$root" sh -c 'id node || useradd --create-home node' > /mnt/log 2>&1
}

while read -r step rest; do
  echo "== $step $rest"
  case $step in
    FROM) new_stage "${rest##* }" ;;
    WORKDIR) folder=$rest && mkdir -p "$root$folder" ;;
    USER) user=$rest ;;
    COPY)
      if [[ $rest =~ ^--from=([a-z]+)\ ([^ ]+)\ ([^ ]+)$ ]]; then
        cp /mnt/"${BASH_REMATCH[1]}"/root${BASH_REMATCH[2]} "$root${BASH_REMATCH[3]}"
      else
        git ls-files -z | xargs -0 cp --parents --target-directory "$root$folder"
      fi
      ;;
    RUN) in_stage "$user" "$folder" bash -euc "$rest" ;;
    HEALTHCHECK) health=${rest#*CMD } ;;
    CMD) command=$rest ;;
    VOLUME | EXPOSE) ;;
    *) echo "unknown step $step" && exit 1 ;;
  esac
done < <(sed -e '/^#/d' -e ':a' -e '/\\$/{N;s/\\\n//;ba' -e '}' -e '/^$/d' Dockerfile)

# The container.
words() { node -p 'JSON.parse(process.argv[1]).join("\n")' "$1"; }
mapfile -t server < <(words "$command")
mapfile -t check < <(words "$health")
export -f in_stage
export root user folder
unshare --net bash -euc '
  ip link set lo up
  in_stage "$user" "$folder" "${@:2:$1}" > /mnt/log 2>&1 &
  for _ in {1..60}; do in_stage "$user" "$folder" "${@:$1+2}" 2> /dev/null && break; sleep 1; done
  in_stage "$user" "$folder" etcdctl put foo bar || { tail -3 /mnt/log; exit 1; }
' _ "${#server[@]}" "${server[@]}" "${check[@]}"

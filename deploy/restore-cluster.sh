#!/usr/bin/env bash
# Restores an etcd cluster from a snapshot, over SSH, on hosts with systemd. Each member's old data is kept.
#
#   restore-cluster.sh [--stop UNIT]... [--unit UNIT] SNAPSHOT DATA_DIR HOST... [-- FLAGS]
#
#   HOST         the host of each voting member, as for ssh. Log in as root, or as a user with sudo.
#                HOST:/DIR gives it another data directory, and MEMBER=HOST names its member.
#                The old data of the first host gives the members, so list a new or reinstalled host last.
#   --stop UNIT  a unit that is stopped before etcd, and is not started again, such as patroni
#   --unit UNIT  etcd's unit (default: etcd)
#   FLAGS        further flags of `etcdutl snapshot restore`, such as --wal-dir or --initial-cluster
#
# It checks every host, and asks before it stops anything. If it is interrupted, run the same command again.
# It ends with `etcdctl doctor --restored`, which runs here, and uses your context or your ETCDCTL_ variables.

set -euo pipefail
usage() { sed -n '2,/^$/s/^# \{0,1\}//p' "$0"; }
fail() { printf 'Error: %s\n' "$@" >&2; exit 1; }
unit=etcd clients='' flags='' words=()
while (($# > 0)); do
  case $1 in
    --stop) clients+=" ${2:?--stop needs a unit}"; shift ;;
    --unit) unit=${2:?--unit needs a unit}; shift ;;
    --) (($# == 1)) || flags=$(printf ' %q' "${@:2}"); break ;;
    -h | --help) usage; exit ;;
    -*) fail "unknown option $1: see --help" ;;
    *) words+=("$1") ;;
  esac
  shift
done
[[ ${#words[@]} -ge 3 && ${words[1]} == /* ]] || { usage >&2; exit 1; }
snapshot=${words[0]} hosts=("${words[@]:2}") etcdctl=$(command -v etcdctl-ts || echo etcdctl)
[[ -f $snapshot && -r $snapshot ]] || fail "$snapshot is not a file that you can read"
[[ $("$etcdctl" doctor --help 2>&1) == *--restored* ]] || fail "this machine needs etcdctl-ts for the final check"

# All commands for a host share one SSH connection. However the script ends, it prints $state.
tmp=$(mktemp -d /tmp/restore.XXXXXX) state='This run has stopped and restored nothing.' password=''
ssh=(ssh -o ConnectTimeout=15 -o ServerAliveInterval=10 -o ControlMaster=auto -o ControlPersist=1h -S "$tmp/%C")
disconnect() { for host in "${hosts[@]}"; do "${ssh[@]}" -O exit "$host" 2>/dev/null || true; done; }
trap 'disconnect; rm -r "$tmp"; echo "$state" >&2' EXIT

# on INDEX COMMAND [INPUT] runs a command as root on a host. There, $tool is etcdutl.
on() {
  local line="PATH=\$PATH:/usr/local/bin; tool=\$(command -v etcdutl-ts || echo etcdutl); $2" quote="'\\''"
  "${ssh[@]}" "${hosts[$1]}" "${sudo[$1]} sh -c '${line//\'/$quote}'" \
    < <([[ ${sudo[$1]} != *-kS* ]] || printf '%s\n' "$password"; cat "${3:-/dev/null}")
}
has_unit() { [[ $(on "$1" "systemctl show -p LoadState $2") == *=loaded ]]; }

# 1. Every host answers, and has the tool and etcd's unit.
for i in "${!hosts[@]}"; do
  [[ ${hosts[i]} =~ ^(([^=]+)=)?([^/]+)(:(/.*))?$ ]] || fail "${hosts[i]} does not have the form [MEMBER=]HOST[:/DIR]"
  host=${BASH_REMATCH[3]} dirs[i]=$(printf %q "${BASH_REMATCH[5]:-${words[1]}}")
  hosts[i]=$host own[i]="--data-dir ${dirs[i]} ${BASH_REMATCH[2]:+--name ${BASH_REMATCH[2]}}"
  # shellcheck disable=SC2016 # The host expands it.
  sudo[i]=$("${ssh[@]}" -n "$host" 'if [ $(id -u) = 0 ]; then echo; elif sudo -kn true 2>/dev/null; then echo sudo -n
    else echo sudo -kS --prompt=; fi' | tail -n 1) ||
    fail "cannot log in to $host. Repeat this command when it answers. If it is lost, keep etcd from starting there,
       take it out of your endpoints, and list only the other hosts, followed by: -- --initial-cluster NAME=PEER_URL,..."
  [[ ${sudo[i]} != *-kS* || $password ]] || { IFS= read -rsp 'Password for sudo: ' password; echo; }
  on "$i" "\$tool snapshot restore --help | grep -q any-machine" || fail "root cannot run a current etcdutl-ts on $host"
  has_unit "$i" "$unit" || fail "$host has no unit $unit, or it is masked. Name etcd's unit with --unit"
  stops[i]=$(for each in $clients; do ! has_unit "$i" "$each" || printf ' %s ' "$each"; done)
done
for each in $clients; do [[ ${stops[*]} == *" $each "* ]] || fail "no host has the unit $each"; done

# 2. Every host gets the snapshot. One dry run gives the plan. Once confirmed, it stays on the first host for a second run.
work=/var/lib/etcd-restore sum=$(cksum <"$snapshot")
plan=$work/plan-$(cksum <<<"$sum$flags" | cut -d' ' -f1)
where='Correct the arguments of this script, and do not run etcdutl yourself: see --help.'
has_copy="[ \"\$(cat $work/snapshot 2>/dev/null | cksum)\" = '$sum' ]"
for i in "${!hosts[@]}"; do
  on "$i" "$has_copy" || on "$i" "mkdir -pm 700 $work && rm -f $work/snapshot && cat >$work/snapshot && $has_copy" "$snapshot" ||
    fail "cannot copy $snapshot to ${hosts[i]}:$work"
done
state+=" The snapshot's copies are in $work."
on 0 "if [ -e $plan ]; then cp $plan $plan.new && echo Going on with the restore of \$(date -r $plan). To begin anew, delete ${hosts[0]}:$plan
  else \$tool snapshot restore $work/snapshot --data-dir ${dirs[0]} --replace --print-commands --any-machine$flags \
    >$plan.new 2>$plan.log || { cat $plan.log >&2; false; }; fi" || fail "the dry run has failed on ${hosts[0]}. $where"
text=$(on 0 "cat $plan.new")
wal=$(sed -n 's/.* --wal-dir[= ]\([^ ]*\).*/\1/p' <<<"$text")
restore="flock $work \$tool snapshot restore ${text##* snapshot restore }" members=$(sed -n 's/^# members: //p' <<<"$text")
doctor=("$etcdctl" doctor --restored "$(sed -n 's/^# check: .* //p' <<<"$text")")
sed -n '/^# The members/q; s/^# //p' <<<"$text"; on 0 "cat $plan.log" | tee "$tmp/shown"

# 3. Every host passes its own dry run, which finds its member. Together they have the members of the plan.
pending='' found='' hint="List one host for each member, and a reinstalled host last. For other members, add: -- --initial-cluster NAME=PEER_URL,..."
for i in "${!hosts[@]}"; do
  verdict=$(on "$i" "$restore ${own[i]} --dry-run" 2>"$tmp/log" | tail -n 1) || { cat "$tmp/log" >&2; false; } ||
    fail "the dry run has failed on ${hosts[i]}. $where"$'\n'"The plan has the members $members. $hint"
  [[ $verdict == *'is restored already' ]] || pending+=" $i"
  found+=" $(cut -d' ' -f2 <<<"$verdict")"
  printf '\n%s: %s\n' "${hosts[i]}" "$verdict"
  grep -vxFf "$tmp/shown" "$tmp/log" || true
  on "$i" "systemctl is-enabled --quiet $unit || echo Warning: $unit is not enabled. Run systemctl enable $unit afterwards, or a reboot loses this member.
    for each in ${stops[i]}; do echo \$each is \$(systemctl is-active \$each), and will be left stopped.; done"
done
[[ $(xargs -n 1 <<<"$found" | sort) == "$(xargs -n 1 <<<"$members" | sort)" ]] ||
  fail "the plan has the members $members, but the hosts have$found."$'\n'"$hint"
printf '\nGo on? A member that is replaced loses all writes since the snapshot. [y/N] '
read -r answer && [[ $answer == [yY]* ]] || exit 1

# 4. No member is restored until all old ones have stopped, and none is started until all are restored.
on 0 "[ -e $plan ] || { sync $plan.new && mv $plan.new $plan && sync $work; }"
state='The restore is not finished. Do not start etcd by hand, but run the same command again.'
for option in --no-block ''; do # On all hosts at once, so that they do not fail over.
  for i in "${!hosts[@]}"; do [[ -z ${stops[i]} ]] || on "$i" "systemctl stop $option ${stops[i]}"; done
done
for i in $pending; do echo "Stopping $unit on ${hosts[i]}"; on "$i" "systemctl stop $unit"; done
for i in $pending; do
  echo "Restoring ${hosts[i]}"
  # The restore takes the owner from the directories, and a new disk belongs to root.
  on "$i" "user=\$(systemctl show -p User --value $unit); id \"\$user\" >/dev/null 2>&1 || exit 0
    [ ! -d '$wal' ] || chown \$user '$wal'; [ -e ${dirs[i]}/member ] || { mkdir -pm 700 ${dirs[i]} && chown \$user: ${dirs[i]}; }"
  on "$i" "$restore ${own[i]} >$work/log 2>&1 || { cat $work/log >&2; exit 1; }; sed -n '/^The old data is in/s/^/  /p' $work/log"
done
echo "Starting $unit on all hosts. The check waits up to two minutes for an answer from each of your endpoints."
for i in "${!hosts[@]}"; do on "$i" "systemctl reset-failed $unit 2>/dev/null; systemctl start --no-block $unit"; done

# 5. Only the running cluster shows that the restore has worked. Its members get two minutes to join.
state="The check has not passed. It needs only the restored members' endpoints, and root's login if authentication is on.
The same command repeats it, and restores no host twice.${clients:+ Still stopped:$clients}" deadline=$((SECONDS + 120))
until [[ $SECONDS -gt $deadline || $("${doctor[@]}" --interval 1s -w json 2>&1 </dev/null) != *'"not known yet"'* ]]; do sleep 1; done
echo && "${doctor[@]}" || exit
state="Restart the clients that log in or watch keys.${clients:+ Still stopped:$clients}"
for i in "${!hosts[@]}"; do on "$i" "rm -r $work" || true; done

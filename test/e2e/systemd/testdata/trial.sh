# Runs in the virtual machine, once for each boot; the kernel's command line names the parts.
# Follows docs/server/deploy.md, moving.md and docs/operating/continuous-backup.md.
set -u
cd /trial || exit
export HOME=/root ETCDCTL_COMMAND_TIMEOUT=120s ETCDCTL_DIAL_TIMEOUT=120s
S3="AWS_ENDPOINT_URL=http://127.0.0.1:9000 AWS_ACCESS_KEY_ID=trial AWS_SECRET_ACCESS_KEY=trial-secret"

check() { # what, command...
  if "${@:2}" > last.log 2>&1; then echo "ok: $1 (${SECONDS} s)"; return; fi
  echo "FAILED: $1"
  tail -n 5 last.log
  journalctl --no-pager -o cat -n 12 -u etcd -u etcd-backup | cut -c 1-300
}
eventually() { local end=$((SECONDS + 600)); until "$@"; do ((SECONDS < end)) || return 1; sleep 3; done; }
start() { timeout 600 systemctl restart "$@"; }
units() { cp "$1" /etc/systemd/system/etcd.service; cp "$2" /etc/systemd/system/etcd-backup.service; systemctl daemon-reload; }
# Debian's etcdctl starts faster under emulation. It takes the timeout of a command only from the flag.
ctl() { env -u ETCDCTL_COMMAND_TIMEOUT /opt/stock/usr/bin/etcdctl --command-timeout=120s "$@"; }
has() { [ "$(ctl get "$1" --print-value-only)" = "$2" ]; }
metric() { curl -s http://127.0.0.1:9379/metrics | sed -n "s/^etcd_backup_$1 //p"; }
is_stored() { [ "$(metric revision)" = "$1" ] && curl -sf http://127.0.0.1:9379/readyz; }
backs_up() { local revision; revision=$(ctl put "$1" "$2" -w fields | sed -n 's/"Revision" : //p') && [ -n "$revision" ] && eventually is_stored "$revision"; }
logged() { journalctl -b -o cat -u etcd-backup | grep -q "$1"; }
is_on() { [ "$(findmnt -n -o LABEL --target "$2")" = "$1" ]; }
use_tls() { export ETCDCTL_ENDPOINTS=https://127.0.0.1:2379 ETCDCTL_CACERT=/etc/etcd/ca.crt ETCDCTL_CERT=/etc/etcd/member.crt ETCDCTL_KEY=/etc/etcd/member.key; }
remove_all() { systemctl stop etcd-backup etcd; rm -rf /var/{lib,log}/{,private/}etcd{,-backup} /etc/systemd/system/etcd*.service; }

upgrade_from_earlier_units() {
  units etcd-0.2.0.service etcd-backup-0.2.0.service
  check "the units of 0.2.0 start" start etcd etcd-backup
  # The earlier unit's backup is this release's program too, so it has /readyz.
  check "they back up a key" backs_up earlier value
  check "their data is in /var/lib/private" test -d /var/lib/private/etcd/member -a -f /var/lib/private/etcd-backup/repository.json
  systemctl stop etcd-backup etcd
  units deploy/etcd.service deploy/etcd-backup.service
  check "the new units start on that data" start etcd etcd-backup
  check "the member still has its key" has earlier value
  check "the backup goes on" backs_up later value
  check "it continues its repository" logged "continuing after revision"
  systemctl stop etcd-backup etcd
  check "no dynamic user owns the data after the stop" test "$(stat -L -c %u /var/lib/etcd /var/lib/etcd-backup)" = $'0\n0'
  remove_all
}

take_over_from_debian() {
  useradd --system --home-dir /var/lib/etcd etcd
  install -d -o etcd -g etcd -m 700 /var/lib/etcd
  sed 's|/usr/bin/etcd|/opt/stock/usr/bin/etcd|' /opt/stock/usr/lib/systemd/system/etcd.service > /etc/systemd/system/etcd.service
  systemctl daemon-reload
  check "Debian's etcd starts" start etcd
  ctl put stock value > /dev/null
  systemctl stop etcd
  units deploy/etcd.service deploy/etcd-backup.service
  check "the unit starts on the data directory of Debian's package" start etcd
  check "the member has the key of Debian's etcd" has stock value
  systemctl stop etcd
  check "the data stays where it was, with its owner" test "$(stat -c '%U %F' /var/lib/etcd /var/lib/etcd/default)" = $'etcd directory\netcd directory'
  remove_all
  userdel etcd
}

install_on_disks() {
  mkdir /var/lib/etcd /var/lib/etcd-backup /etc/etcd
  printf 'LABEL=data /var/lib/etcd ext4 defaults 0 0\nLABEL=backup /var/lib/etcd-backup ext4 defaults 0 0\n' >> /etc/fstab
  local new="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
  $new -subj /CN=ca -keyout ca.key -out /etc/etcd/ca.crt 2> /dev/null
  $new -subj /CN=a -keyout /etc/etcd/member.key -out /etc/etcd/member.crt -CA /etc/etcd/ca.crt -CAkey ca.key \
    -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1 2> /dev/null
  groupadd --force --system etcd-keys
  chgrp etcd-keys /etc/etcd/member.key && chmod 640 /etc/etcd/member.key
  for unit in etcd etcd-backup; do
    mkdir /etc/systemd/system/$unit.service.d
    printf '[Service]\nSupplementaryGroups=etcd-keys\n' > /etc/systemd/system/$unit.service.d/override.conf
  done
  printf '%s\n' ETCD_{LISTEN,ADVERTISE}_CLIENT_URLS=https://127.0.0.1:2379 ETCD_CLIENT_CERT_AUTH=true ETCD_AUDIT_LOG=/var/log/etcd/audit.log \
    ETCD_TRUSTED_CA_FILE=/etc/etcd/ca.crt ETCD_CERT_FILE=/etc/etcd/member.crt ETCD_KEY_FILE=/etc/etcd/member.key > /etc/default/etcd
  use_tls
  install -m 600 deploy/etcd-backup.env /etc/default/etcd-backup
  sed -i '/^ETCDCTL_RECIPIENT=/d; /^ETCDCTL_ENDPOINTS=/d' /etc/default/etcd-backup
  { env | grep ^ETCDCTL_; echo ETCDCTL_VERIFY_INTERVAL=24h; } >> /etc/default/etcd-backup
  units deploy/etcd.service deploy/etcd-backup.service
  check "both units start with disks mounted at their directories, and TLS" timeout 600 systemctl enable --now etcd etcd-backup
  check "a key is backed up" backs_up color blue
  check "the member's data is on its disk" is_on data /var/lib/etcd/member
  check "the repository is on its disk" is_on backup /var/lib/etcd-backup/repository.json
  check "the backup verifies itself" eventually logged "verified the repository: clean"
  check "its temporary files are not in memory" test "$(nsenter -m -t "$(systemctl show -P MainPID etcd-backup)" stat -f -c %T /var/cache/etcd-backup/.)" = ext2/ext3
  check "the audit log is written" test -s /var/log/etcd/audit.log
}

back_up_to_minio() {
  printf '[Service]\nEnvironment=HOME=/root MINIO_ROOT_USER=trial MINIO_ROOT_PASSWORD=trial-secret MINIO_BROWSER=off MINIO_UPDATE=off
ExecStart=/usr/local/bin/minio server --quiet --address 127.0.0.1:9000 /srv/minio\n[Install]\nWantedBy=multi-user.target\n' > /etc/systemd/system/minio.service
  systemctl enable --quiet --now minio
  check "MinIO starts" eventually curl -sf -X PUT --aws-sigv4 aws:amz:us-east-1:s3 --user trial:trial-secret \
    -H "x-amz-content-sha256: UNSIGNED-PAYLOAD" http://127.0.0.1:9000/backups
  sed -i /^ETCDCTL_VERIFY_INTERVAL=/d /etc/default/etcd-backup
  printf '%s\n' REPOSITORY=s3://backups/etcd $S3 >> /etc/default/etcd-backup
  start etcd-backup
  check "a user without a home backs up to S3" backs_up color green
}

restore_after_reboot() {
  use_tls
  check "the member starts at boot, with its key" eventually has color green
  check "the backup starts at boot, and continues in S3" backs_up color red
  systemctl stop etcd-backup etcd
  mv /var/lib/etcd/member /var/lib/etcd/member.old
  check "a snapshot is restored from S3" env $S3 etcdutl snapshot restore s3://backups/etcd --data-dir restored
  cp -a restored/member /var/lib/etcd/
  check "the unit starts on what root has restored" start etcd
  check "the restored member has the last value" has color red
  check "the repository on the disk is intact" etcdutl verify /var/lib/etcd-backup
}

echo
systemctl --version | sed -n 1p
for part in $(sed 's/.*trial_parts=//; s/,/ /g' /proc/cmdline); do
  case $part in
    upgrade) upgrade_from_earlier_units ;;
    debian) take_over_from_debian ;;
    disks) install_on_disks; back_up_to_minio ;;
    reboot) restore_after_reboot ;;
  esac
done
echo "this boot is complete"

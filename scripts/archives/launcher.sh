#!/bin/sh
# Runs @NAME@ on the Node in lib/, in this process. Works through links, and with any PATH.
case $0 in
  /*) _etcd_file=$0 ;;
  *) _etcd_file=./$0 ;;
esac
while [ -L "$_etcd_file" ]; do
  _etcd_target=$(command -p readlink "$_etcd_file" 2>/dev/null || readlink "$_etcd_file") || exit 1
  case $_etcd_target in
    /*) _etcd_file=$_etcd_target ;;
    *) _etcd_file=${_etcd_file%/*}/$_etcd_target ;;
  esac
done
# Node resolves ".." in a path without regard to linked folders.
case $_etcd_file in
  */../*) _etcd_file=$(cd -P "${_etcd_file%/*}" && pwd)/@NAME@ ;;
esac
_etcd_lib=${_etcd_file%/*}/lib
if [ ! -e "$_etcd_lib/node" ]; then
  echo "Error: $_etcd_lib/node is missing: run ./install in the archive, or link to @NAME@ instead of copying it" >&2
  exit 1
fi
case ${0##*/} in
  *[cu]tl*) export ETCDTS_PROGRAM="${0##*/}" ;;
esac
exec "$_etcd_lib/node" "$_etcd_lib/bin/@NAME@" "$@"

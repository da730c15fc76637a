@shows operating/slow-cluster.md
cluster a b c
etcdctl put key value
# doctor exits with 1 if it finds a problem, which must not end the script.
etcdctl() { command etcdctl "$@" || echo "exit code $?" >&2; }
@block
crash c
etcdctl doctor --interval 1s
etcdctl doctor --interval 1s -w json | grep -o '"verdict":"[^"]*"'

#> "Problem: connection\n  c: no answer: tcp: connection refused"
#> "$ systemctl status etcd  # on c\n"
#> "exit code 1\n"
#> "Not checked:\n  metrics of c: it does not answer\n"
#> "connection (c)"

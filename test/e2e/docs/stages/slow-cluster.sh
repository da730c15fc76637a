cluster a b c
etcdctl put key value
# doctor exits with 1 if it finds a problem, which must not end the script.
etcdctl() { command etcdctl "$@" || echo "exit code $?" >&2; }

## Find the cause
@block
crash c
etcdctl doctor --interval 1s

## Check before you stop a member
@block

## Open a ticket
@block
grep -o '"verdict":"[^"]*"' ticket.json

#> "Problem: connection\n  c: no answer: tcp: connection refused"
#> "$ systemctl status etcd  # on c\n"
#> "exit code 1\n"
#> "Not checked:\n  metrics of c: it does not answer\n"
#> "connection (c)"

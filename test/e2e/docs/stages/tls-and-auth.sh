## Users and roles
as root put /config/color blue
@block
as app get /secrets/key || echo "exit code $?"

## Renew a certificate or a CA
@block
@block
as root get /config/color --command-timeout 1s || echo "root needs a new certificate"

#> "Authentication Enabled\n"
#> "Error: etcdserver: permission denied\n"
#> "/config/color\nblue\n"
#> "root needs a new certificate\n"

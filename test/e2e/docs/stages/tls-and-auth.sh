@shows operating/tls-and-auth.md
## Users and roles
as root put /config/color blue
@block
as app get /secrets/key || echo "exit code $?"

## Renew a certificate or a CA
cp root.crt old.crt && cp root.key old.key
chmod 640 a.key
@block
@block
@block
echo "the renewed key has the mode $(stat -c %a a.key)"
as app get /config/color
as old get /config/color --command-timeout 1s || echo "the old certificate is refused"

#> "Authentication Enabled\n"
#> "Error: etcdserver: permission denied\n"
#> "/config/color\nblue\n"
#> "app\nroot\n"
#> "the renewed key has the mode 640\n"
#> "the old certificate is refused\n"

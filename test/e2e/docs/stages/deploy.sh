@shows deploy.md
## Rehearse on one machine
@page tls-and-auth.md#Issue certificates

#> "Authentication Enabled\n"
#> "not a quorum of the 3 voting members"
#> "/config/color\nblue\n"
#> "Authentication Status: true"

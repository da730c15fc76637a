@shows server/deploy.md
## Rehearse on one machine
@page operating/tls-and-auth.md#Issue certificates

#> "Authentication Enabled\n"
#> "not a quorum of the 3 voting members"
#> "/config/color\nblue\n"
#> "Authentication Status: true"

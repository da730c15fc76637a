@shows operating/locks.md
cluster a

#> "writing the report\n"
#> "SUCCESS\n"

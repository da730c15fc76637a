@shows operating/continuous-backup.md#Remove old restore points
cluster a
etcdctl backup run repository --once

#> "  revision 1 (last, weekly, recent)\nStays: "
#> "Would remove 0 of 1 bases"

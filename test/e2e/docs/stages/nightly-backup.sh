@shows operating/nightly-backup.md
cluster a
etcdctl put /config/color blue

## Test the backup
@block
head -c 500 backup.db.gz | etcdutl snapshot status - || echo "exit code $?"

#> "would restore  backup.db.gz, "
#> "Error: standard input is damaged or incomplete: unexpected end of file"
#> "\nexit code 1\n"

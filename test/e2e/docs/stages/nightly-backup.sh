cluster a
etcdctl put /config/color blue

## Is the backup usable?
@block
head -c 500 monday.db.gz | etcdutl snapshot status - || echo "exit code $?"

#> "would restore  monday.db.gz, "
#> "Error: standard input is damaged or incomplete: unexpected end of file"
#> "\nexit code 1\n"

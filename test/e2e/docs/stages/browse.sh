@shows operating/keys.md
cluster a
etcdctl put /config/app '{"timeout": 5}'
etcdctl put /config/web/port 8080
export VISUAL="sed -i.old s/5/7/"

#> "/config/\n"
#> "├── app\n└── web/\n    └── port\n"
#> "/config/web/port\n8080\n"
#> "timeout: 7\nOK\n"

import { expect, it } from "vitest";
import { hideSecret, hideSecretArguments, withoutPasswords } from "./index.ts";

it.each([
  ["ETCD_ROOT_PASSWORD", "x", "***"],
  ["ETCDCTL_PASWORD", "x", "***"],
  ["ETCDCTL_PASSWORD", "", ""],
  ["ETCDCTL_USERNAME", "root:x:y", "root:***"],
  ["ETCD_TLS_KEY", "-----BEGIN EC PRIVATE KEY-----\nx", "***"],
  ["ETCD_URL", "http://a:x@h:1,http://b:2", "http://a:***@h:1,http://b:2"],
  ["discovery-proxy", "a:x/y@h:1", "a:***@h:1"],
  ["ETCD_ROOT_PASSWORD_FILE", "/run/x", "/run/x"],
  ["ETCD_INITIAL_CLUSTER_TOKEN", "prod", "prod"],
  ["ETCD_AUTH_TOKEN", "jwt,priv-key=k.pem", "jwt,priv-key=k.pem"],
])("hideSecret() shows %s=%j as %j", (name, value, shown) => {
  expect(hideSecret(name, value)).toBe(shown);
});

it.each([
  ["get k --user a:x -password=x", "get k --user a:*** -password=***", "get k --user a"],
  ["--auth-jwt-token x put a:b c:d", "--auth-jwt-token *** put a:b c:d", "put a:b c:d"],
  ["user add a:x --endpoints h:1", "user add a:*** --endpoints h:1", "user add a --endpoints h:1"],
  ["user add --no-password a", "user add --no-password a", "user add --no-password a"],
  ["lock l -- job --token x", "lock l -- job --token ***", "lock l -- job --token ***"],
])("`%s` is logged as `%s`, and offered as `%s`", (line, logged, offered) => {
  expect(hideSecretArguments(line.split(" ")).join(" ")).toBe(logged);
  expect(withoutPasswords(line.split(" ")).join(" ")).toBe(offered);
});

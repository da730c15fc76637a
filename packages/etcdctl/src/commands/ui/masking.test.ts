import { expect, test } from "vitest";
import { isSensitive } from "./masking.ts";

const masks = (key: string, value: string): boolean => isSensitive(Buffer.from(key), Buffer.from(value));
const pod = (spec: object): string => JSON.stringify({ apiVersion: "v1", kind: "Pod", metadata: { uid: "1" }, spec });

test.each([
  "DB_PASS",
  "db_pwd",
  "dbPass",
  "DB_PW",
  "rootpass",
  "passphrase",
  "password.txt",
  "password_prod",
  "passwords/alice",
  "secret/stripe",
  "/app/authtoken",
  "/app/API_KEY",
])("isSensitive() masks the value of the key %s", (key) => {
  expect(masks(key, "x")).toBe(true);
});

test.each(["/bypass", "/passengers/1", "/secretary", "/tokenizer"])("isSensitive() shows the key %s", (key) => {
  expect(masks(key, "x")).toBe(false);
});

test.each([
  "postgres://admin:pw@db/app",
  "redis://:p/w@cache",
  '{"url":"amqp:\\/\\/a:pw@mq"}',
  "app:pw@tcp(db:3306)/app",
  "jdbc:mysql://db/app?user=a&password=pw",
  '{"password":"pw"}',
  '{"db":[{"adminPassword" : 1234}]}',
  '{"config":"{\\"password\\":\\"pw\\"}"}',
  '{"client_secret":"s"}',
  "db:\n  password: pw\n",
  "password:\n  pw\n",
  "POSTGRES_PASSWORD: &pw hunter2",
  "<password>hunter2</password>",
  '{"secret_key_base":"x"}',
  "password: |\n  pw\n",
  "env:\n  - name: DB_PASS\n    value: pw\n",
  "-----BEGIN PGP PRIVATE KEY BLOCK-----",
  pod({ env: [{ name: "DB_PASSWORD", value: "pw" }] }),
  "requirepass X",
  "masterauth X",
  "rootpw X",
  "mysqldump --password X shop",
  '["--password","X"]',
  "login bob password X",
  "CREATE USER a WITH PASSWORD 'X'",
  "CREATE USER a IDENTIFIED BY 'X'",
  '<property name="password" value="X"/>',
  "Authorization: Bearer X",
  '{"Authorization":"Basic WDpY"}',
  "https://TOKEN@example.com/shop.git",
  "redis://default:123456/X@cache:6379",
  "redis://default:1234/X@cache:6379",
  pod({ args: ["redis-server", "--requirepass", "X"] }),
  pod({ args: ["config", "set", "masterauth", "X"] }),
  pod({ command: ["sh", "-c", "mysqldump --user $(USER) --password X"] }),
  pod({ applied: pod({ args: ["--password", "X"] }) }),
  pod({ httpHeaders: [{ name: "Authorization", value: "Bearer X" }] }),
  JSON.stringify({ apiVersion: "v1", kind: "ConfigMap", metadata: { uid: "1" }, data: { conf: "requirepass X\n" } }),
])("isSensitive() masks %j under any name", (value) => {
  expect(masks("/app/config", value)).toBe(true);
});

test.each([
  "https://example.com:8443/users/a@b",
  "ssh://git@example.com/a",
  '{"token":"","token_ttl":30,"use_token":false}',
  "jdbc:mysql://db/app?token=&user=a",
  "<secret></secret>",
  "bypass the compass for passengers; proxy_pass http://app; ssl-passthrough on",
  "aGVsbG8xPwd9Zm9vPw3YmFy",
  pod({ name: "password-reset", imageID: "docker-pullable://nginx@sha256:0f" }),
  pod({ imageID: "docker-pullable://registry:5000/nginx@sha256:0f", mountPath: "/etc/passwd" }),
  pod({ args: ["--requirepass", "$(REDIS_PASSWORD)"], command: ["sh", "-c", 'cd $PWD; mysql -p"$DB_PASSWORD"'] }),
  pod({ applied: `${pod({ env: [{ name: "DB_PASSWORD", valueFrom: { secretKeyRef: { key: "password" } } }] })}\n` }),
  JSON.stringify({ apiVersion: "v1", kind: "Service", metadata: { name: "password-reset", uid: "1" } }),
  pod({ automountServiceAccountToken: true, volumes: [{ secret: { secretName: "tls" } }] }),
  pod({ env: [{ name: "DB_PASSWORD", valueFrom: { secretKeyRef: { name: "db", key: "password" } } }] }),
])("isSensitive() shows %j", (value) => {
  expect(masks("/app/config", value)).toBe(false);
});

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
])("isSensitive() masks %j under any name", (value) => {
  expect(masks("/app/config", value)).toBe(true);
});

test.each([
  "https://example.com:8443/users/a@b",
  "ssh://git@example.com/a",
  '{"password":"","token_ttl":30,"use_password":false}',
  "jdbc:mysql://db/app?password=&user=a",
  "<password></password>",
  "usage: login <password> [flags]",
  "Please change your password soon",
  pod({ automountServiceAccountToken: true, volumes: [{ secret: { secretName: "tls" } }] }),
  pod({ env: [{ name: "DB_PASSWORD", valueFrom: { secretKeyRef: { name: "db", key: "password" } } }] }),
])("isSensitive() shows %j", (value) => {
  expect(masks("/app/config", value)).toBe(false);
});

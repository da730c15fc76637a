import fs from "node:fs";
import { beforeEach, expect, it, vi } from "vitest";
import { Repository } from "./repository.ts";
import { type FakeBucket, refusal } from "./testing/bucket.ts";
import { stageBucket, stageFolder } from "./testing/stage.ts";

const DENIED = refusal(403, "AccessDenied");
const ARCHIVED = refusal(403, "InvalidObjectState");

let bucket: FakeBucket;
beforeEach(async () => {
  bucket = await stageBucket();
});

const errorAt = (key: string): Promise<unknown> =>
  Repository.open({ location: `s3://bucket/${key}` }).catch((error: Error) => error.message);

it.each([
  [/^s3:..bucket.s.db is a single file/, { body: "x" }],
  [/s.db: InvalidObjectState.* is archived/, ARCHIVED],
  [/s.db: AccessDenied.*check the KMS key and the right to use it$/, refusal(403, "AccessDenied", "No kms:Decrypt")],
  [/s.db: KMS.DisabledException/, refusal(400, "KMS.DisabledException")],
  [/s.db: AccessDenied.* the key does not exist$/, DENIED],
  [/^no snapshot exists at s3:..bucket.s.db,/, refusal(404, "NoSuchKey")],
])("with only the right to get, the error is that of the given address: %s", async (expected, answer) => {
  bucket.fault = ({ key }) => (key === "s.db" ? answer : DENIED);
  expect(await errorAt("s.db")).toMatch(expected);
});

it.each(["s3:::backups-kms/s.db", "iam::1:role/cross-region"])("the name %s is not taken for a cause", async (name) => {
  bucket.fault = () => refusal(403, "AccessDenied", `No s3:GetObject for arn:aws:${name}`);
  expect(await errorAt("s.db")).toMatch(/^cannot read s3:..bucket.s.db: .*check the credentials and their rights/);
});

it("an archived description of a repository is named", async () => {
  bucket.fault = ({ key }) => (key === "etcd/repository.json" ? ARCHIVED : DENIED);
  expect(await errorAt("etcd")).toContain("etcd/repository.json: InvalidObjectState");
});

it.each([
  ["the login has expired", {}],
  ["the profile typo of AWS_PROFILE is not found", { AWS_PROFILE: "typo" }],
  ["with the profile sso: .*aws sso login", { AWS_PROFILE: "sso" }],
  ["no credentials: set", { AWS_ACCESS_KEY_ID: "" }],
])("a problem with the credentials is named: %s", async (cause, env) => {
  const file = `${stageFolder()}/config`;
  fs.writeFileSync(
    file,
    `[profile sso]\nsso_start_url=${bucket.endpoint}\nsso_region=eu-west-1\nsso_account_id=1\nsso_role_name=r\n`,
  );
  for (const [name, value] of Object.entries({ ...env, AWS_CONFIG_FILE: file })) vi.stubEnv(name, value);
  if ("AWS_PROFILE" in env) vi.stubEnv("AWS_ACCESS_KEY_ID", undefined);
  bucket.fault = () => refusal(400, "ExpiredToken");
  expect(await errorAt("s.db")).toMatch(new RegExp(`^cannot read s3://bucket/s.db: .*${cause}`));
});

it("a refused token of a container is named", { tags: ["slow"] }, async () => {
  vi.stubEnv("AWS_ACCESS_KEY_ID", undefined).stubEnv("AWS_CONTAINER_CREDENTIALS_FULL_URI", bucket.endpoint);
  bucket.fault = () => DENIED;
  await expect(Repository.open({ location: "s3://bucket/s.db" })).rejects.toThrow("refused the container's token");
});

it.each(["nightly", "nightly/"])("the error for the folder %s lists its newest snapshots", async (key) => {
  for (const name of ["tue.db", "wed.db", "thu.db", "fri.db", "fri.db.sha256"])
    bucket.objects.set(`nightly/${name}`, Buffer.from("x"));
  bucket.fault = (request) => request.key === "nightly" && DENIED;
  expect(await errorAt(key)).toMatch(/ are s3:..bucket.nightly.fri.db .2026-01-04.*thu.db.*wed.db [^,]*$/);
});

it("a file of credentials in UTF-16 is named", async () => {
  const file = `${stageFolder()}/credentials`;
  fs.writeFileSync(file, "\ufeff[default]\r\naws_access_key_id=a\r\naws_secret_access_key=b\r\n", "utf16le");
  vi.stubEnv("AWS_ACCESS_KEY_ID", undefined).stubEnv("AWS_SHARED_CREDENTIALS_FILE", file);
  expect(await errorAt("s.db")).toContain(`${file} is UTF-16 text; save it as UTF-8`);
});

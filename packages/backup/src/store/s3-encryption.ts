// The headers that ask a bucket for server-side encryption. A bucket policy may refuse every write without them.
import type { PutObjectCommandInput, ServerSideEncryption, UploadPartCommand } from "@aws-sdk/client-s3";
import { RepositoryError } from "./object-store.ts";

export type EncryptionHeaders = Pick<PutObjectCommandInput, "ServerSideEncryption" | "SSEKMSKeyId">;

const METHODS: readonly ServerSideEncryption[] = ["AES256", "aws:kms", "aws:kms:dsse"];

/** Returns undefined if the environment names no method. @throws RepositoryError */
export function configuredEncryption(): EncryptionHeaders | undefined {
  const [given, keyId] = ["ETCD_TS_S3_SSE", "ETCD_TS_S3_SSE_KMS_KEY_ID"].map((name) => process.env[name]?.trim());
  if (!given && !keyId) return undefined;
  const method = METHODS.find((each) => each === (given || "aws:kms"));
  if (!method) throw new RepositoryError(`ETCD_TS_S3_SSE must be one of ${METHODS.join(", ")}, not "${given}"`);
  if (keyId && method === "AES256") throw new RepositoryError("ETCD_TS_S3_SSE_KMS_KEY_ID needs ETCD_TS_S3_SSE=aws:kms");
  return { ServerSideEncryption: method, ...(keyId && { SSEKMSKeyId: keyId }) };
}

/**
 * Returns the headers without which the bucket refuses a write; undefined if the headers make no difference.
 * @param isAccepted tries to write an object that nobody needs
 */
export async function requiredEncryption(
  isAccepted: (headers: EncryptionHeaders) => Promise<boolean>,
): Promise<EncryptionHeaders | undefined> {
  for (const method of METHODS.slice(0, 2)) {
    if (!(await isAccepted({ ServerSideEncryption: method }))) continue;
    // The refusal may have had a passing cause, and a header would then replace the bucket's default encryption.
    return (await isAccepted({})) ? undefined : { ServerSideEncryption: method };
  }
  return undefined;
}

/** Adds the headers to a request for which the library has no such parameters. */
export function withEncryptionHeaders<Command extends { readonly middlewareStack: object }>(
  command: Command,
  { ServerSideEncryption: method, SSEKMSKeyId: keyId }: EncryptionHeaders,
): Command {
  (command.middlewareStack as UploadPartCommand["middlewareStack"]).add(
    (next) => (args) => {
      const { headers } = args.request as { headers: Record<string, string> };
      if (method) headers["x-amz-server-side-encryption"] = method;
      if (keyId) headers["x-amz-server-side-encryption-aws-kms-key-id"] = keyId;
      return next(args);
    },
    { step: "build" },
  );
  return command;
}

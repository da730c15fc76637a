// Turns the errors of the S3 library into a cause, and what to do about it.
import type { S3ServiceException } from "@aws-sdk/client-s3";
import { NO_ROOM_ADVICE, type Refusal } from "./object-store.ts";
import type { S3Place } from "./s3-client.ts";

const NO_CREDENTIALS =
  "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE; " +
  "for the role of an EC2 instance, set AWS_EC2_METADATA_DISABLED=false";
const UNTRUSTED = /unknown authority|self.signed|unable to verify|issuer certificate/i;

/** Answers that concern the caller or the bucket, whatever the object. */
const NOT_OF_OBJECT =
  /AccessKey|Signature|Token|Credentials|Skewed|Authorization|NoSuchBucket|AllAccessDisabled|Region/i;

export const statusOf = (error: unknown): number | undefined => (error as S3ServiceException).$metadata?.httpStatusCode;

/** Every error of S3 has a code, and the page of a proxy has none. */
const isFromService = (error: unknown): boolean => (error as { Code?: string }).Code !== undefined;

/** Classifies the failure of a download; undefined unless the service may well hand out other objects. */
export function refusalIn(error: unknown): Refusal | undefined {
  const [{ name }, status = 0] = [error as Error, statusOf(error)];
  if (status < 400 || !isFromService(error) || NOT_OF_OBJECT.test(name)) return undefined;
  if (name === "InvalidObjectState") return "archived";
  return status >= 500 || status === 429 || /Throttl|Timeout/.test(name) ? "failing" : "refused";
}

function adviceOn({ name, message }: Error, status: number): string | undefined {
  if (name === "InvalidObjectState") return "the object is archived: restore it with the service's own tools to use it";
  if (/kms/i.test(`${name} ${message}`)) return "check the KMS key and the right to use it";
  if (/region|LocationConstraint|PermanentRedirect/i.test(`${name} ${message}`))
    return "set AWS_REGION to the bucket's region";
  if (status === 507 || /Quota|StorageFull|InsufficientCapacity|cap exceeded/i.test(`${name} ${message}`))
    return NO_ROOM_ADVICE;
  return status === 403 ? "check the credentials and their rights" : undefined;
}

export function reasonOf(error: unknown, { processProfile, proxy }: S3Place): string {
  const { name, message, code } = error as NodeJS.ErrnoException;
  const [text = ""] = (message || code || "").split("\n");
  if (name === "CredentialsProviderError") {
    if (!processProfile) return NO_CREDENTIALS;
    return `the credential_process of the profile ${processProfile} has failed: run its command to see why`;
  }
  const status = statusOf(error);
  const throughProxy = proxy && `through the proxy ${proxy} of HTTP_PROXY; NO_PROXY exempts a host`;
  if (status === undefined) {
    if (UNTRUSTED.test(text)) return `${text}; set AWS_CA_BUNDLE to a file with the CA of the S3 service`;
    return throughProxy ? `${text} (${throughProxy})` : text;
  }
  if (throughProxy && !isFromService(error)) return `HTTP status ${status}, ${throughProxy}`;
  const advice = adviceOn(error as Error, status);
  return `${name}: ${text.replace(/\.$/, "")}${advice ? `; ${advice}` : ""}`;
}

// Turns the errors of the S3 library into a cause, and what to do about it.
import fs from "node:fs";
import os from "node:os";
import type { S3ServiceException } from "@aws-sdk/client-s3";
import { NO_ROOM_ADVICE, type Refusal, RepositoryError } from "./object-store.ts";
import type { S3Place } from "./s3-client.ts";

const NO_CREDENTIALS =
  "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE; " +
  "for the role of an EC2 instance, set AWS_EC2_METADATA_DISABLED=false";
const UNTRUSTED = /unknown authority|self.signed|unable to verify|issuer certificate/i;
/** The library's text if it has tried every source. It then drops their own errors. */
const NO_SOURCE = /from any providers/;
/** A full bucket (507) and a missing feature (501) do not pass by waiting. */
const OUTAGE_STATUSES = [408, 429, 500, 502, 503, 504];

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

/** Returns whether a conditional write has met an object. The end of an upload may report that after the status 200. */
export const isNameTaken = (error: unknown): boolean =>
  statusOf(error) === 412 || statusOf(error) === 409 || (error as Error).name === "PreconditionFailed";

/** Returns whether waiting may help. A service that has never answered is more likely to have a wrong address. */
export function isOutage(error: unknown, { hasAnswered = false }: S3Place): boolean {
  if (isNameTaken(error)) return false;
  const status = statusOf(error);
  // Amazon answers a stalled upload with 400 instead of 408.
  if (status !== undefined) return OUTAGE_STATUSES.includes(status) || (error as Error).name === "RequestTimeout";
  // The library counts the attempts only of a request that it has sent.
  return hasAnswered && (error as S3ServiceException).$metadata?.attempts !== undefined;
}

/** Returns whether the service has clearly refused a request. Of several attempts, an earlier one may have worked. */
export function hadNoEffect(error: unknown): boolean {
  const { httpStatusCode: status = 0, attempts } = (error as S3ServiceException).$metadata ?? {};
  return attempts === 1 && status >= 400 && status < 500;
}

/** Amazon quotes the user, the bucket and the key, whose names may contain any word. Only their service is kept. */
const wordsOf = ({ name, message }: Error): string => `${name} ${message}`.replace(/(\barn:[\w-]+:\w+):\S*/g, "$1");

const isAboutKms = (error: Error): boolean => /kms/i.test(wordsOf(error));

const causeOf = (error: unknown): Error | undefined =>
  error instanceof RepositoryError && error.cause instanceof Error ? error.cause : undefined;

/** Returns whether a store has failed for lack of a right, although its credentials may be valid. */
export function isDenied(error: unknown): boolean {
  const cause = causeOf(error);
  return cause !== undefined && statusOf(cause) === 403 && !NOT_OF_OBJECT.test(cause.name);
}

/** Returns whether a store's error shows that the object exists, in an archive or under a KMS key that is refused. */
export function isLockedAway(error: unknown): boolean {
  const cause = causeOf(error);
  return cause !== undefined && (refusalIn(cause) === "archived" || isAboutKms(cause));
}

function adviceOn(error: Error, status: number): string | undefined {
  const { name } = error;
  const words = wordsOf(error);
  if (name === "InvalidObjectState") return "the object is archived: restore it with the service's own tools to use it";
  if (/ExpiredToken|TokenRefreshRequired/.test(name)) return "the login has expired: renew the temporary credentials";
  if (isAboutKms(error)) return "check the KMS key and the right to use it";
  if (/region|LocationConstraint|PermanentRedirect/i.test(words)) return "set AWS_REGION to the bucket's region";
  if (status === 507 || /Quota|StorageFull|InsufficientCapacity|cap exceeded/i.test(words)) return NO_ROOM_ADVICE;
  return status === 403 ? "check the credentials and their rights" : undefined;
}

/** The library finds no profile in such a file, and does not say so. */
function isUtf16(file: string): boolean {
  try {
    const path = file.replace(/^~(?=\/)/, () => os.homedir());
    return fs.statSync(path).isFile() && /^(?:\xff\xfe|\xfe\xff|.\0.\0)/s.test(fs.readFileSync(path, "latin1"));
  } catch {
    return false;
  }
}

function credentialsProblem(text: string, { profile }: S3Place): string {
  const { env } = process;
  const files = [env["AWS_CONFIG_FILE"] || "~/.aws/config", env["AWS_SHARED_CREDENTIALS_FILE"] || "~/.aws/credentials"];
  const unread = NO_SOURCE.test(text) && files.find(isUtf16);
  if (unread) return `no credentials: ${unread} is UTF-16 text; save it as UTF-8`;
  if (env["AWS_PROFILE"] && !profile?.isDefined) {
    return `the profile ${env["AWS_PROFILE"]} of AWS_PROFILE is not found in ${files.join(" or ")}`;
  }
  if (profile?.hasProcess)
    return `the credential_process of the profile ${profile.name} has failed: run its command to see why`;
  if (!NO_SOURCE.test(text))
    return `cannot log in${profile?.isDefined ? ` with the profile ${profile.name}` : ""}: ${text}`;

  const container = ["RELATIVE", "FULL"]
    .map((form) => `AWS_CONTAINER_CREDENTIALS_${form}_URI`)
    .find((name) => env[name]);
  if (container) return `the service in ${container} has refused the container's token, or cannot be reached`;
  return env["AWS_PROFILE"] ? `the profile ${env["AWS_PROFILE"]} supplies no credentials` : NO_CREDENTIALS;
}

export function reasonOf(error: unknown, place: S3Place): string {
  const { proxy } = place;
  const { name, message, code } = error as NodeJS.ErrnoException;
  const [text = ""] = (message || code || "").split("\n");
  if (name === "CredentialsProviderError") return credentialsProblem(text, place);
  const status = statusOf(error);
  const throughProxy = proxy && `through the proxy ${proxy} of HTTP_PROXY; NO_PROXY exempts a host`;
  if (status === undefined) {
    if (UNTRUSTED.test(text)) return `${text}; set AWS_CA_BUNDLE to a file with the CA of the S3 service`;
    return throughProxy ? `${text} (${throughProxy})` : text;
  }
  if (throughProxy && !isFromService(error)) return `HTTP status ${status}, ${throughProxy}`;
  if (OUTAGE_STATUSES.includes(status) && !isFromService(error)) return `HTTP status ${status}`;
  const advice = adviceOn(error as Error, status);
  return `${name}: ${text.replace(/\.$/, "")}${advice ? `; ${advice}` : ""}`;
}

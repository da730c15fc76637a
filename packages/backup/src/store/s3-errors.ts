// Turns the errors of the S3 library into a cause, and what to do about it.
import type { S3ServiceException } from "@aws-sdk/client-s3";
import type { S3Place } from "./s3-client.ts";

const NO_CREDENTIALS =
  "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE; " +
  "for the role of an EC2 instance, set AWS_EC2_METADATA_DISABLED=false";
const UNTRUSTED = /unknown authority|self.signed|unable to verify|issuer certificate/i;

export const statusOf = (error: unknown): number | undefined => (error as S3ServiceException).$metadata?.httpStatusCode;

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
  // Every error of S3 has a code, and the page of a proxy has none.
  const isFromService = (error as { Code?: string }).Code !== undefined;
  if (throughProxy && !isFromService) return `HTTP status ${status}, ${throughProxy}`;
  return `${name}: ${text.replace(/\.$/, "")}${status === 403 ? "; check the credentials and their rights" : ""}`;
}

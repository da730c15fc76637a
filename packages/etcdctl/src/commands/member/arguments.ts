import { ERROR, ExitError, onlyArgument, parseArgument, parseUint64 } from "@etcd-ts/cli";
import { parseEtcdUrl } from "@etcd-ts/formats/go/url";

/** @throws ExitError 128 */
export function memberId(args: readonly string[]): bigint {
  const text = onlyArgument(args, "member ID is not provided");
  return parseArgument(
    () => parseUint64(text, 16),
    (reason) => `bad member ID arg (${reason}), expecting ID in Hex`,
  );
}

/** Splits and checks peer URLs before any request is made. @throws ExitError 1 */
export function checkedUrls(text: string): string[] {
  const urls = text.split(",");
  try {
    for (const url of urls) parseEtcdUrl(url);
  } catch (error) {
    throw new ExitError(ERROR, (error as Error).message, { cause: error });
  }
  return urls;
}

import { parseArgument, parseInt64 } from "@etcd-ts/cli";

/** Parses a lease ID given as signed hexadecimal. @throws ExitError 128 */
export const parseLeaseId = (text: string, what: string): bigint =>
  parseArgument(
    () => parseInt64(text, 16),
    (reason) => `bad ${what} (${reason}), expecting ID in Hex`,
  );

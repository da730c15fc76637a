import { BAD_ARGS, badArgs, ERROR, ExitError, hexId, onlyArgument, parseUint64 } from "@etcd-ts/cli";
import type { Member } from "@etcd-ts/client/wire";
import { parseEtcdUrl } from "@etcd-ts/formats/go/url";

/** @throws ExitError 128 */
export function memberId(args: readonly string[]): bigint {
  const text = onlyArgument(args, "member ID is not provided");
  return parseMemberId(text, (reason) => `bad member ID arg (${reason}), expecting ID in Hex`);
}

/** @throws ExitError 128, with advice for a name, and for the decimal form that `-w json` prints */
export function parseMemberId(text: string, describe = (reason: string): string => reason): bigint {
  try {
    return parseUint64(text, 16);
  } catch (error) {
    const isDecimal = /^\d+$/.test(text) && BigInt(text) < 2n ** 64n;
    const advice = isDecimal
      ? `${hexId(BigInt(text))}, which is that ID in hexadecimal`
      : "the member's ID, from the first column of `etcdctl member list`";
    throw badArgs(describe((error as Error).message), advice);
  }
}

const HEX_ID = /^0*[\da-f]{1,16}$/i;

/** Returns the member with this ID, or else with this name. @throws ExitError if several have the name */
export function findMember(members: readonly Member[], given: string): Member | undefined {
  const byId = HEX_ID.test(given) ? members.find(({ id }) => id === BigInt(`0x${given}`)) : undefined;
  const named = members.filter(({ name }) => name !== "" && name === given);
  if (byId || named.length < 2) return byId ?? named[0];
  const ids = named.map(({ id }) => hexId(id)).join(", ");
  throw new ExitError(ERROR, `several members have the name ${given}, so pass one of their IDs: ${ids}`);
}

export function noSuchMember(members: readonly Member[], given: string): ExitError {
  const known = members.map(({ id, name }) => `${hexId(id)} (${name || "not started"})`).join(", ");
  const advice = "if it was removed, as by an interrupted replacement, add it with `etcdctl member add`";
  return new ExitError(
    HEX_ID.test(given) ? ERROR : BAD_ARGS,
    `there is no member ${given}; ${advice}. The members are ${known}`,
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

import { keyString } from "../../lib/bytes.ts";
import { prefixOfPastKey, userKeyOfLeasedKey, userKeyOfPastPrefix } from "./index-rows.ts";
import { readKeyValue } from "./key-value.ts";
import { mainOfRevisionKey, REVISION_BYTES, subOfRevisionKey } from "./revision.ts";

const text = (bytes: Uint8Array): string => JSON.stringify(keyString(bytes.subarray(0, 256)));

function userKeyOfIndexRow(table: string, key: Uint8Array): Uint8Array | undefined {
  if (table === "past") return userKeyOfPastPrefix(prefixOfPastKey(key));
  if (table === "leased") return userKeyOfLeasedKey(key);
  return table === "live" ? key : undefined;
}

/** Names a row for a message, by its user key if it has one. The row may be damaged. */
export function describeRow(table: string, key: Uint8Array, value: Uint8Array): string {
  const userKey = userKeyOfIndexRow(table, key);
  if (userKey?.length) return `the row of key ${text(userKey)} in the index table "${table}"`;
  let description = `row ${text(key)} of "${table}"`;
  if (table !== "key" || key.length < REVISION_BYTES) return description;
  try {
    const main = mainOfRevisionKey(key);
    const sub = subOfRevisionKey(key);
    description = sub === 0 ? `revision ${main}` : `revision ${main}.${sub}`;
    return `${description} of key ${text(readKeyValue(value).key)}`;
  } catch {
    return description;
  }
}

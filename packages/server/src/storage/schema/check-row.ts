/** Verifies the rows of etcd's buckets in either format, and collects what they refer to. */
import { EMPTY_BYTES, equalBytes, hexId, keyString, utf8Text } from "../../lib/bytes.ts";
import { isJsonObject, parseJson } from "../../lib/json.ts";
import { Role, User } from "../../pb/authpb.ts";
import { AlarmMember, type KeyValue } from "@etcd-ts/client/wire";
import { Lease } from "../../pb/leasepb.ts";
import { memberFromJson } from "./index.ts";
import { readKeyValue } from "./key-value.ts";
import {
  ALARM_SHAPE,
  hasShape,
  KEY_VALUE_SHAPE,
  LEASE_SHAPE,
  ROLE_SHAPE,
  type Shape,
  UNDECODABLE,
  USER_SHAPE,
} from "./message-shapes.ts";
import { isDowngradeRecord } from "./meta.ts";
import { isTombstoneKey, mainOfRevisionKey, REVISION_BYTES } from "./revision.ts";

export class RowFacts {
  rows = 0;
  revision = 1;
  consistentIndex = 0;
  readonly leases = new Set<bigint>();
  /** Leases that keys refer to, each with one of the keys. */
  readonly usedLeases = new Map<bigint, string>();
  readonly alarms = new Set<number>();
  readonly memberIds = new Set<bigint>();
}

/** etcd's decoders refuse some bytes that ours skip. */
const SHAPES: ReadonlyMap<string, Shape> = new Map([
  ["key", KEY_VALUE_SHAPE],
  ["lease", LEASE_SHAPE],
  ["alarm", ALARM_SHAPE],
  ["authUsers", USER_SHAPE],
  ["authRoles", ROLE_SHAPE],
]);

const text = (bytes: Uint8Array): string => JSON.stringify(keyString(bytes.subarray(0, 64)));

/** Records the facts of a row; returns what is wrong with it, if anything. */
export function checkRow(bucket: string, key: Buffer, value: Buffer, facts: RowFacts): string | undefined {
  facts.rows++;
  const problem = contentProblem(bucket, key, value, facts);
  if (problem !== undefined) return problem;
  const shape = SHAPES.get(bucket);
  return shape && !hasShape(shape, bucket === "alarm" ? key : value) ? UNDECODABLE : undefined;
}

function contentProblem(bucket: string, key: Buffer, value: Buffer, facts: RowFacts): string | undefined {
  try {
    switch (bucket) {
      case "key":
        return checkKeyRow(key, value, facts);
      case "lease": {
        const { id, ttl } = Lease.decode(value);
        if (key.length !== 8 || key.readBigInt64BE(0) !== id) return `the key does not match lease ${id.toString(16)}`;
        facts.leases.add(id);
        return Number(ttl) > 0 ? undefined : `invalid TTL ${ttl}`;
      }
      case "alarm":
        facts.alarms.add(AlarmMember.decode(key).alarm);
        return value.length === 0 ? undefined : "an alarm must not have a value";
      case "authUsers":
        return equalBytes(User.decode(value).name ?? EMPTY_BYTES, key) ? undefined : "the key is not the user name";
      case "authRoles":
        return equalBytes(Role.decode(value).name ?? EMPTY_BYTES, key) ? undefined : "the key is not the role name";
      case "members": {
        const { id } = memberFromJson(utf8Text(value));
        facts.memberIds.add(id);
        return hexId(id) === utf8Text(key) ? undefined : `the key does not match member ${hexId(id)}`;
      }
      case "members_removed":
        return /^[0-9a-f]{1,16}$/.test(utf8Text(key)) && utf8Text(value) === "removed"
          ? undefined
          : "invalid record of a removed member";
      case "meta":
        return checkMetaRow(utf8Text(key), value, facts);
      case "auth":
        if (utf8Text(key) === "authRevision") return value.length === 8 ? undefined : "invalid revision";
        if (utf8Text(key) === "authEnabled") {
          return value.length === 1 && (value[0] as number) <= 1 ? undefined : "invalid boolean";
        }
        return "unknown key";
      case "cluster":
        if (utf8Text(key) === "clusterVersion")
          return /^\d+\.\d+\.\d+$/.test(utf8Text(value)) ? undefined : "invalid version";
        if (utf8Text(key) === "downgrade")
          return isDowngradeRecord(utf8Text(value)) ? undefined : "invalid downgrade record";
        return "unknown key";
      default:
        return undefined;
    }
  } catch (error) {
    return (error as Error).message;
  }
}

function checkKeyRow(key: Buffer, value: Buffer, facts: RowFacts): string | undefined {
  const isTombstone = isTombstoneKey(key);
  const hasLength = key.length === REVISION_BYTES || isTombstone;
  if (!hasLength || key[8] !== 0x5f || key.readInt8(9) < 0) return "the row key is not a revision";
  const main = mainOfRevisionKey(key);
  facts.revision = main;
  if (value.length === 0) return isTombstone ? "the tombstone has no key" : undefined;
  const stored = readKeyValue(value);
  const problem = keyValueProblem(stored, main, isTombstone);
  if (problem === undefined && stored.lease !== 0n && !facts.usedLeases.has(stored.lease)) {
    facts.usedLeases.set(stored.lease, text(stored.key));
  }
  return problem;
}

/** Returns what is wrong with the record of revision `main`, if anything. */
export function keyValueProblem(stored: KeyValue, main: number, isTombstone: boolean): string | undefined {
  if (stored.key.length === 0) return "the record has no key";
  if (isTombstone) {
    const isBare = stored.modRevision === 0 && stored.createRevision === 0 && stored.version === 0;
    return isBare && stored.lease === 0n && stored.value.length === 0 ? undefined : "the tombstone has more than a key";
  }
  if (stored.modRevision !== main) return `wrong mod revision ${stored.modRevision}`;
  if (stored.createRevision < 1 || stored.createRevision > main)
    return `invalid create revision ${stored.createRevision}`;
  if (stored.version < 1 || stored.version > main - stored.createRevision + 1)
    return `invalid version ${stored.version}`;
  return undefined;
}

function counterOf(value: Buffer): number {
  return value.length === 8 ? Number(value.readBigUInt64BE(0)) : Number.NaN;
}

function checkMetaRow(key: string, value: Buffer, facts: RowFacts): string | undefined {
  switch (key) {
    case "consistent_index":
      facts.consistentIndex = counterOf(value);
      return Number.isSafeInteger(facts.consistentIndex) ? undefined : "invalid index";
    case "term":
      return Number.isSafeInteger(counterOf(value)) ? undefined : "invalid term";
    case "scheduledCompactRev":
    case "finishedCompactRev":
      return value.length === REVISION_BYTES && value[8] === 0x5f && mainOfRevisionKey(value) >= 0
        ? undefined
        : "invalid revision";
    case "confState":
      return isJsonObject(parseJson(utf8Text(value))) ? undefined : "invalid Raft configuration";
    case "storageVersion":
      return /^\d+\.\d+\.\d+$/.test(utf8Text(value)) ? undefined : "invalid version";
    default:
      return "unknown key";
  }
}

/**
 * Finds the rows on which etcd dies at its start, during a pass that reads all rows for another purpose. Unlike
 * `checkRow`, it passes all damage that etcd survives, because a damaged snapshot may be the only one. The rules are
 * those of etcd's mvcc/kvstore.go, lease/lessor.go, auth/store.go, v3alarm/alarms.go and membership/cluster.go.
 */
import { compareBytes } from "../../lib/bytes.ts";
import { BoltError, checkKeyLength, KEY_BYTES_MAX } from "../bolt/format.ts";
import { SalvageableError } from "../convert/errors.ts";
import type { Store } from "../convert/store.ts";
import { compareRanges, copyRange, LastView } from "../pages/page-file.ts";
import { FilterCursor, follow, RowCursor, type RowVisitor } from "../pages/rows.ts";
import { describeRow } from "../schema/describe-row.ts";
import {
  ALARM_SHAPE,
  hasShape,
  isKeyValue,
  KEY_VALUE_SHAPE,
  LEASE_SHAPE,
  ROLE_SHAPE,
  textsOfField,
  UNDECODABLE,
  USER_SHAPE,
} from "../schema/message-shapes.ts";
import { isDowngradeRecord, SEMANTIC_VERSION } from "../schema/meta.ts";
import { REVISION_BYTES, revisionKey, SEPARATOR, TOMBSTONE, TOMBSTONE_REVISION_BYTES } from "../schema/revision.ts";

const NO_REVISION = "it is not a revision";
const SIGN_BIT = 0x8000_0000;
const COUNTER_BYTES = 8;
/** etcd does not load the rows before this one. */
const FIRST_REVISION = revisionKey(1, 0);

// Field numbers.
const USER_KEY = 1;
const USER_NAME = 1;
const USER_ROLES = 3;

/** Every restore for a new cluster replaces these, so their rows never reach etcd. */
const REPLACED_BUCKETS: ReadonlySet<string> = new Set(["members", "members_removed"]);

/** @param fault a result of {@link FatalRows.faultOf} */
export const fatalRowText = (name: string, fault: string): string =>
  `${name} is damaged, and etcd would not start on it: ${fault}`;

export class FatalRowError extends SalvageableError {
  constructor(name: string, fault: string) {
    super(fatalRowText(name, fault));
  }
}

/** The writer of a database refuses such keys too, but a dry run has no writer. */
const outOfOrder = (): BoltError => new BoltError("keys out of order");

const faultIn = (bucket: string, row: RowCursor, problem: string): string =>
  `${describeRow(bucket, row.key, row.value)}: ${problem}`;

const userKeyOf = (value: Buffer): string => textsOfField(KEY_VALUE_SHAPE, value, USER_KEY).at(-1) ?? "";

/** Follows the keys of the bucket `key`. A revision is held as four words, because it may exceed 2^53. */
class Revisions {
  #mainHigh = -1;
  #mainLow = 0;
  #subHigh = 0;
  #subLow = 0;
  #isTombstone = false;
  readonly #view = new LastView();
  /** Whether the last key is in no form that etcd writes, or such a key has taken its place. {@link regularKey} replaces it. */
  isOdd = false;
  /** Whether the last row is a deletion with the revision of the put before it. */
  isRepeated = false;

  /** Whether etcd loads the last row. */
  get isLoaded(): boolean {
    return this.#mainHigh < SIGN_BIT && (this.#mainHigh > 0 || this.#mainLow > 0);
  }

  /** Moves to the next row. Returns false if its key is too short for etcd to load. @throws BoltError */
  advance({ keyIn, keyAt, keyEnd }: RowCursor): boolean {
    const length = keyEnd - keyAt;
    if (length < REVISION_BYTES) {
      checkKeyLength(length);
      return this.#mainHigh < 0 && compareBytes(keyIn.subarray(keyAt, keyEnd), FIRST_REVISION) < 0;
    }

    const view = this.#view.of(keyIn);
    const mainHigh = view.getUint32(keyAt);
    const mainLow = view.getUint32(keyAt + 4);
    const mainOrder = mainHigh - this.#mainHigh || mainLow - this.#mainLow;
    let subHigh = view.getUint32(keyAt + 9);
    let subLow = view.getUint32(keyAt + 13);
    const isTombstone = length === TOMBSTONE_REVISION_BYTES;
    const hasRightEnd = isTombstone ? keyIn[keyEnd - 1] === TOMBSTONE : length === REVISION_BYTES;
    const isDisplaced = this.isOdd && mainOrder === 0 && (subHigh - this.#subHigh || subLow - this.#subLow) <= 0;
    this.isOdd = !hasRightEnd || keyIn[keyAt + 8] !== SEPARATOR || subHigh >= SIGN_BIT || isDisplaced;
    if (this.isOdd) {
      // No client sees a sub revision, so the row takes the lowest free one.
      subHigh = mainOrder === 0 ? this.#subHigh : 0;
      subLow = mainOrder === 0 ? (this.#subLow + 1) >>> 0 : 0;
    }

    const order = mainOrder || subHigh - this.#subHigh || subLow - this.#subLow;
    this.isRepeated = order === 0 && isTombstone && !this.#isTombstone;
    this.#mainHigh = mainHigh;
    this.#mainLow = mainLow;
    this.#subHigh = subHigh;
    this.#subLow = subLow;
    this.#isTombstone = isTombstone;
    if (order <= 0 && !this.isRepeated) throw outOfOrder();
    return true;
  }

  /** Returns the key of the last row as etcd would write it. */
  regularKey(): Buffer {
    const key = Buffer.alloc(this.#isTombstone ? TOMBSTONE_REVISION_BYTES : REVISION_BYTES, TOMBSTONE);
    key.writeUInt32BE(this.#mainHigh, 0);
    key.writeUInt32BE(this.#mainLow, 4);
    key[8] = SEPARATOR;
    key.writeUInt32BE(this.#subHigh, 9);
    key.writeUInt32BE(this.#subLow, 13);
    return key;
  }
}

/** Follows the keys of any other bucket. */
class KeyOrder {
  readonly #last = Buffer.allocUnsafeSlow(KEY_BYTES_MAX);
  #lastBytes = 0;

  /** @throws BoltError */
  advance({ keyIn, keyAt, keyEnd }: RowCursor): void {
    checkKeyLength(keyEnd - keyAt);
    if (compareRanges(this.#last, 0, this.#lastBytes, keyIn, keyAt, keyEnd) >= 0) throw outOfOrder();
    copyRange(keyIn, keyAt, keyEnd, this.#last, 0);
    this.#lastBytes = keyEnd - keyAt;
  }
}

const isRegularRevision = (bytes: Buffer): boolean =>
  bytes.length <= TOMBSTONE_REVISION_BYTES && bytes[8] === SEPARATOR && bytes.readInt8(9) >= 0;

/** Gets each bucket of one database once, in any order. */
export class FatalRows {
  /** The number of rows in `key` whose key etcd 3.5 loads but cannot look up, so that it dies at a read of that row. */
  oddKeys = 0;
  #fault: string | undefined;
  /** A fault that only etcd 3.6 and later die of. Their files have a storage version. */
  #laterFault: string | undefined;
  #hasStorageVersion = false;
  readonly #revisions = new Revisions();
  readonly #repeated: { readonly putKey: Buffer; readonly userKey: string; readonly fault: string }[] = [];
  readonly #userNames = new Set<string>();
  /** By the key of the user's row, which may differ from the name in it. */
  readonly #rolesOfUsers = new Map<string, readonly string[]>();
  readonly #faultsOfRoles = new Map<string, string>();

  /** Returns the function that must see each row of the bucket. That throws BoltError if they are out of order. */
  visitorOf(bucket: string): RowVisitor {
    if (bucket === "key") return (row) => this.#visitKeyRow(row);
    if (REPLACED_BUCKETS.has(bucket)) return () => {};

    const order = new KeyOrder();
    return (row) => {
      order.advance(row);
      const problem = this.#problemOf(bucket, row);
      if (problem !== undefined) this.#fault ??= faultIn(bucket, row, problem);
    };
  }

  /** Returns the same rows, and visits them as they are read. */
  watch(bucket: string, rows: RowCursor): RowCursor {
    const visit = this.visitorOf(bucket);
    return new FilterCursor(rows, (row) => {
      visit(row);
      return true;
    });
  }

  /**
   * Like {@link watch}, for a restore: replaces each odd revision key, and throws at a row that is fatal by itself.
   * @param name names the database in the error
   */
  guard(bucket: string, rows: RowCursor, name: string): RowCursor {
    const visit = this.visitorOf(bucket);
    const revisions = bucket === "key" ? this.#revisions : undefined;
    return new GuardedCursor(rows, (row) => {
      visit(row);
      if (this.#fault !== undefined) throw new FatalRowError(name, this.#fault);
      return revisions?.isOdd ? revisions.regularKey() : undefined;
    });
  }

  /** Names a fatal row, if there is one. Call it after the pass, because it may look up rows in `store`. */
  faultOf(store: Pick<Store, "get">): string | undefined {
    if (this.#fault !== undefined) return this.#fault;
    if (this.#hasStorageVersion && this.#laterFault !== undefined) return this.#laterFault;

    // etcd reads a role at its start only for a user who has it.
    const roles = [...this.#userNames].flatMap((name) => this.#rolesOfUsers.get(name) ?? []);
    const damagedRole = roles.find((role) => this.#faultsOfRoles.has(role));
    if (damagedRole !== undefined) return this.#faultsOfRoles.get(damagedRole);

    return this.#repeated.find(({ putKey, userKey }) => {
      const put = store.get("key", putKey);
      return put !== undefined && userKeyOf(put) === userKey;
    })?.fault;
  }

  #visitKeyRow(row: RowCursor): void {
    const revisions = this.#revisions;
    if (!revisions.advance(row)) this.#fault ??= faultIn("key", row, NO_REVISION);
    else if (revisions.isLoaded && !isKeyValue(row.valueIn, row.valueAt, row.valueEnd)) {
      this.#fault ??= faultIn("key", row, UNDECODABLE);
    } else if (revisions.isOdd) this.oddKeys++;
    else if (revisions.isRepeated && revisions.isLoaded) {
      this.#repeated.push({
        putKey: Buffer.from(row.key.subarray(0, REVISION_BYTES)),
        userKey: userKeyOf(row.value),
        fault: faultIn("key", row, "the key is put and deleted at the same revision"),
      });
    }
  }

  #problemOf(bucket: string, row: RowCursor): string | undefined {
    switch (bucket) {
      case "lease":
        return hasShape(LEASE_SHAPE, row.valueIn, row.valueAt, row.valueEnd) ? undefined : UNDECODABLE;
      case "alarm":
        return hasShape(ALARM_SHAPE, row.keyIn, row.keyAt, row.keyEnd) ? undefined : UNDECODABLE;
      case "authUsers":
        if (!hasShape(USER_SHAPE, row.value)) return UNDECODABLE;
        this.#userNames.add(textsOfField(USER_SHAPE, row.value, USER_NAME).at(-1) ?? "");
        this.#rolesOfUsers.set(row.key.toString("latin1"), textsOfField(USER_SHAPE, row.value, USER_ROLES));
        return undefined;
      case "authRoles":
        if (hasShape(ROLE_SHAPE, row.value)) return undefined;
        this.#faultsOfRoles.set(row.key.toString("latin1"), faultIn(bucket, row, UNDECODABLE));
        return undefined;
      case "auth":
      case "cluster":
      case "meta":
        return this.#problemOfSetting(bucket, row);
      default:
        return undefined;
    }
  }

  #problemOfSetting(bucket: string, row: RowCursor): string | undefined {
    const { key, value } = row;
    switch (`${bucket}/${key.toString("latin1")}`) {
      case "auth/authRevision":
        return value.length < COUNTER_BYTES ? NO_REVISION : undefined;
      case "cluster/downgrade":
        return isDowngradeRecord(value.toString("latin1")) ? undefined : UNDECODABLE;
      case "cluster/clusterVersion":
        if (!SEMANTIC_VERSION.test(value.toString("latin1")))
          this.#laterFault ??= faultIn(bucket, row, "it is not a version");
        return undefined;
      case "meta/finishedCompactRev":
      case "meta/scheduledCompactRev":
        if (value.length < REVISION_BYTES) return NO_REVISION;
        if (!isRegularRevision(value)) this.#laterFault ??= faultIn(bucket, row, NO_REVISION);
        return undefined;
      case "meta/storageVersion":
        this.#hasStorageVersion = true;
        return undefined;
      default:
        return undefined;
    }
  }
}

class GuardedCursor extends RowCursor {
  readonly #rows: RowCursor;
  readonly #check: (row: RowCursor) => Buffer | undefined;

  /** @param check may return another key for the row */
  constructor(rows: RowCursor, check: (row: RowCursor) => Buffer | undefined) {
    super();
    this.#rows = rows;
    this.#check = check;
  }

  next(): boolean {
    if (!this.#rows.next()) return false;
    follow(this, this.#rows);
    const key = this.#check(this.#rows);
    if (key) {
      this.keyIn = key;
      this.keyAt = 0;
      this.keyEnd = key.length;
      // The value no longer follows its key, so a writer must not copy the two from the page.
      this.pageEnd = 0;
      this.pageSerial = 0;
    }
    return true;
  }
}

// The requests that jobs make, and the order in which they are mixed.
import { framed } from "./connection.mjs";
import { compact, fields, guardedPut, leaseGrant, paths, put, range, txn, varint, varintField } from "./messages.mjs";

const KEY_DIGITS = 10;

export const keyName = (prefix, number) => `${prefix}${String(number).padStart(KEY_DIGITS, "0")}`;
/** Returns the end of the range of all keys with this prefix. */
export const prefixEnd = (prefix) =>
  prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1);

/** Creates a value of pseudo-random lower-case letters that is the same in every run. */
export function filler(bytes) {
  const value = Buffer.allocUnsafe(bytes);
  for (let i = 0, x = 1; i < bytes; i++) {
    x = (x * 1103515245 + 12345) % 2147483648;
    value[i] = 97 + ((x >> 16) % 26);
  }
  return value;
}

/** An encoded message in which the key number is overwritten for each call, which avoids encoding it again. */
export class Template {
  #bytes;
  #keyEnds = [];

  constructor(make, prefix) {
    const marker = keyName(prefix, 0);
    this.#bytes = framed(make(marker));
    for (let at = this.#bytes.indexOf(marker); at >= 0; at = this.#bytes.indexOf(marker, at + 1)) {
      this.#keyEnds.push(at + marker.length);
    }
  }

  /** Sets the key number. Always returns the same buffer, so the caller must send it immediately. */
  with(number) {
    for (const end of this.#keyEnds) {
      let left = number;
      for (let at = end - 1; at >= end - KEY_DIGITS; at--) {
        const next = Math.floor(left / 10);
        this.#bytes[at] = 48 + left - next * 10;
        left = next;
      }
    }
    return this.#bytes;
  }
}

const REVISION_BYTES = 5;

/** Writes a varint that is padded to a fixed length, so that the rest of the message stays in place. */
function writeRevision(bytes, at, revision) {
  for (let i = 0; i < REVISION_BYTES; i++) bytes[at + i] = (revision >>> (7 * i)) | 128;
  bytes[at + REVISION_BYTES - 1] &= 127;
}

/** The latest revision that a guarded put returned. */
let latestRevision = 1;

/**
 * Puts keys as the Kubernetes API server does. Remembers the mod_revision of each key, so all comparisons succeed. The
 * keys must not exist at the start.
 */
function guardedPuts({ prefix, keys, value, lease, random }) {
  const IN_FLIGHT = -1;
  const revisions = new Float64Array(keys);
  const placeholder = 128 ** (REVISION_BYTES - 1);
  const template = new Template((key) => guardedPut({ key, value, lease, modRevision: placeholder }), prefix);
  const revisionAt = template.with(0).indexOf(varint(placeholder));
  return {
    path: paths.txn,
    next(call) {
      do {
        call.number = random();
      } while (revisions[call.number] === IN_FLIGHT);
      const modRevision = revisions[call.number];
      revisions[call.number] = IN_FLIGHT;
      const bytes = template.with(call.number);
      writeRevision(bytes, revisionAt, modRevision);
      return bytes;
    },
    onMessage(call, bytes, start, end) {
      let hasSucceeded = false;
      fields(bytes, start, end, (number, _type, from, to) => {
        if (number === 1) revisions[call.number] = varintField(bytes, from, to, 3);
        else if (number === 2) hasSucceeded = true;
      });
      if (!hasSucceeded) throw new Error(`the mod_revision of key ${call.number} is not the expected one`);
      latestRevision = Math.max(latestRevision, revisions[call.number]);
    },
  };
}

/** Lists all keys in pages at one revision. Each page starts after the last key of the previous page. */
function pages({ prefix, keys, limit, revision }) {
  const rangeEnd = prefixEnd(prefix);
  const requests = Array.from({ length: Math.ceil(keys / limit) }, (_, page) => {
    const key = page === 0 ? prefix : `${keyName(prefix, page * limit - 1)}\0`;
    return framed(range({ key, rangeEnd, limit, revision }));
  });
  return {
    path: paths.range,
    next(call) {
      call.page = ((call.page ?? -1) + 1) % requests.length;
      return requests[call.page];
    },
  };
}

/** Compacts at the `latestRevision` saved by the previous call, so that watchers have time to catch up. */
function compactions() {
  let revision = 1;
  return {
    path: paths.compact,
    next() {
      const message = framed(compact({ revision }));
      revision = latestRevision;
      return message;
    },
  };
}

/**
 * Returns an operation as `{ path, next(call) }`; `next` returns the framed message of the next call. An operation that
 * reads its responses also has `onMessage(call, bytes, start, end)`.
 */
function operation(spec) {
  const { name, prefix = "k/", keys = 1, valueBytes = 300 } = spec;
  const value = filler(valueBytes);
  const random = () => Math.floor(Math.random() * keys);
  const perKey = (path, make) => {
    const template = new Template(make, prefix);
    return { path, next: () => template.with(random()) };
  };
  const fixed = (path, bytes) => {
    const whole = framed(bytes);
    return { path, next: () => whole };
  };
  switch (name) {
    case "put":
      return perKey(paths.put, (key) => put({ key, value }));
    case "range":
      return perKey(paths.range, (key) => range({ ...spec, key }));
    case "list": {
      const whole = { key: prefix, rangeEnd: prefixEnd(prefix) };
      return fixed(paths.range, range({ ...spec, ...whole }));
    }
    case "txn":
      return perKey(paths.txn, (key) => txn({ key, value }));
    case "guardedPut":
      return guardedPuts({ ...spec, prefix, keys, value, random });
    case "pages":
      return pages({ ...spec, prefix });
    case "compact":
      return compactions();
    case "leaseGrant":
      return fixed(paths.leaseGrant, leaseGrant({ ttl: 3600 }));
    default:
      throw new Error(`unknown operation ${name}`);
  }
}

/** Returns a sequence that contains each operation as often as its weight says, evenly distributed. */
export function mixed(specs) {
  const total = specs.reduce((sum, spec) => sum + (spec.weight ?? 1), 0);
  const order = [];
  const credit = specs.map(() => 0);
  const made = specs.map(operation);
  for (let i = 0; i < total; i++) {
    specs.forEach((spec, index) => {
      credit[index] += spec.weight ?? 1;
    });
    const best = credit.indexOf(Math.max(...credit));
    credit[best] -= total;
    order.push(made[best]);
  }
  return order;
}

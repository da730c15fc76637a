// The default format, for people and shell scripts.

import { blankHex16, diff, diffText, fromBytes, hex16, hexId, keyText, noColors, terminalText } from "@etcd-ts/cli";
import type { Rows } from "@etcd-ts/cli/table";
import { prefixRangeEnd } from "@etcd-ts/client/internal";
import { EventType, EventTypeInfo, type KeyValue, type Permission, PermissionType } from "@etcd-ts/client/wire";
import { keyCountText } from "../args/keys.ts";
import {
  type Answers,
  enumName,
  type Format,
  type HeaderOnly,
  type PagedRange,
  type PrintTarget,
  printOperation,
  printRange,
} from "./answers.ts";
import { alarmText, hashRows, memberRows, statusRows } from "./rows.ts";

const pagedRange: PagedRange = {
  keys(target, kvs) {
    for (const kv of kvs) keyValue(target, kv);
  },
};

export const simple: Format = {
  isForPeople: true,
  rangeParts: ["values"],
  pagedRange,
  get: (target, range) => printRange(pagedRange, target, range),
  put(target, { prevKv }) {
    target.out("OK\n");
    if (prevKv) keyValue(target, prevKv);
  },
  del(target, { deleted, prevKvs }) {
    target.out(`${deleted}\n`);
    for (const kv of prevKvs) keyValue(target, kv);
  },
  txn(target, { succeeded, responses }) {
    target.out(succeeded ? "SUCCESS\n" : "FAILURE\n");
    for (const operation of responses) {
      target.out("\n");
      printOperation(simple, target, operation);
    }
  },
  watch(target, { events }) {
    for (const event of events ?? []) {
      const name = enumName(EventTypeInfo, event.type);
      target.out(`${event.type === EventType.Delete ? target.colors.bad(name) : target.colors.good(name)}\n`);
      if (event.prevKv) keyValue(target, event.prevKv);
      if (event.kv) keyValue(target, event.kv);
    }
  },
  history(target, event) {
    const { kv, time, showsKey } = event;
    const key = showsKey && kv ? `, ${target.hex ? escaped(kv.key) : keyText(kv.key)}` : "";
    printChange(target, `revision ${kv?.modRevision}${time ? ` ${time.text}` : ""}${key}`, event, kv?.version === 1);
  },
  preview(target, event) {
    const key = event.kv?.key ?? new Uint8Array(0);
    printChange(target, target.hex ? escaped(key) : keyText(key), event, false);
  },
  changed: (target, { put, deleted }) => target.out(`${keyCountText(put)} put, ${keyCountText(deleted)} deleted\n`),

  leaseGrant: (target, { id, ttl }) => target.out(`lease ${hex16(id)} granted with TTL(${ttl}s)\n`),
  leaseRevoke: (target, { id }) => target.out(`lease ${hex16(id)} revoked\n`),
  leaseKeepAlive: (target, { id, ttl }) =>
    target.out(
      ttl > 0 ? `lease ${hex16(id)} keepalived with TTL(${ttl})\n` : `lease ${hex16(id)} expired or revoked.\n`,
    ),
  leaseTimeToLive(target, { id, ttl, grantedTtl, keys, withKeys }) {
    if (grantedTtl === 0 && ttl === -1) {
      target.out(`lease ${hex16(id)} already expired\n`);
      return;
    }
    target.out(`lease ${hex16(id)} granted with TTL(${grantedTtl}s), remaining(${ttl}s)`);
    if (withKeys) target.out(`, attached keys([${target.text(keys.map(fromBytes).join(" "))}])`);
    target.out("\n");
  },
  leaseList(target, { leases }) {
    target.out(`found ${leases.length} leases\n`);
    for (const { id } of leases) target.out(`${hex16(id)}\n`);
  },

  memberAdd: (target, answer) => memberLine(target, { ...answer, id: answer.member?.id ?? 0n }, "added to"),
  memberUpdate: (target, answer) => memberLine(target, answer, "updated in"),
  memberRemove: (target, answer) => memberLine(target, answer, "removed from"),
  memberPromote: (target, answer) => memberLine(target, answer, "promoted in"),
  memberList: (target, answer) => printRows(target, memberRows(answer)),

  endpointHealth(target, list) {
    for (const { endpoint, took, error } of list) {
      const { colors, errColors } = target;
      // Scripts search these lines on a pseudo-terminal too, so no colour code may stand between the words.
      if (error === "") {
        const line = `${target.text(endpoint)} is healthy: successfully committed proposal: took = ${took}`;
        target.out(`${colors.good(line)}\n`);
      } else {
        const line = `${target.errText(endpoint)} is unhealthy: failed to commit proposal: ${target.errText(error)}`;
        target.errLine(errColors.bad(line));
      }
    }
  },
  endpointStatus: (target, list) => printRows(target, statusRows(list, false)),
  endpointHash: (target, list) => printRows(target, hashRows(list)),
  alarm(target, { alarms }) {
    for (const alarm of alarms) target.out(`${alarmText(alarm)}\n`);
  },
  moveLeader: (target, { from, to }) => target.out(`Leadership transferred from ${hexId(from)} to ${hexId(to)}\n`),
  downgrade: (target, { action, version }) =>
    target.out(`Downgrade ${action} success, cluster version ${target.text(version)}\n`),

  authStatus(target, { enabled, authRevision }) {
    target.out(`Authentication Status: ${enabled}\nAuthRevision: ${authRevision}\n`);
  },
  authChange: (target, { message }) => target.out(`${target.text(message)}\n`),
  userGet(target, { user, roles }) {
    target.out(`User: ${target.text(user)}\nRoles:${roles.map((role) => ` ${target.text(role)}`).join("")}\n`);
  },
  userList(target, { users }) {
    for (const user of users) target.out(`${target.text(user)}\n`);
  },
  roleGet,
  roleList(target, { roles }) {
    for (const role of roles) target.out(`${target.text(role)}\n`);
  },
  report: (target, { text }) => target.out(text),
};

const memberLine = (target: PrintTarget, { id, header }: HeaderOnly & { id: bigint }, change: string): void =>
  target.out(`Member ${blankHex16(id)} ${change} cluster ${blankHex16(header?.clusterId ?? 0n)}\n`);

/** Prints a summary line and a diff of the old and new value. With `isFirst`, a missing old value counts as empty. */
function printChange(target: PrintTarget, title: string, change: Answers["history"], isFirst: boolean): void {
  const { type, kv, prevKv, audit, isCompacted, isOnlyLogged } = change;
  const author = audit?.text ?? "";
  const { name, good, bad } = target.colors;
  if (type === EventType.Delete || !kv || isOnlyLogged) {
    const isPut = isOnlyLogged && type === EventType.Put;
    const doubt = isPut
      ? "a key with the same first bytes was put; it is unknown whether it was this key"
      : "a range was deleted; it is unknown whether this key existed in it";
    const what = change.isUncertain ? doubt : isPut ? good("PUT") : bad("DELETE");
    target.out(`${name(title)}: ${what}${isCompacted ? " (compacted)" : ""}\n${author}`);
    return;
  }
  const lease = kv.lease === 0n ? "" : `, lease ${hex16(kv.lease)}`;
  const size = `${kv.value.length} ${kv.value.length === 1 ? "byte" : "bytes"}`;
  target.out(`${name(title)}: ${good("PUT")} ${size}${lease}\n${author}`);
  const before = prevKv?.value ?? (isFirst ? new Uint8Array(0) : undefined);
  target.out(diffText((before && diff(before, kv.value, target.readObject)) ?? [], target.colors));
}

function keyValue(target: PrintTarget, { key, value }: KeyValue): void {
  if (!target.valueOnly) {
    if (target.colors === noColors && !target.isTty) line(target, key);
    else target.out(`${target.colors.name(target.hex ? escaped(key) : target.text(fromBytes(key)))}\n`);
  }
  if (target.isTty && !target.hex) target.out(`${terminalText(value, { keepsLines: true })}\n`);
  else line(target, value);
}

const NEWLINE = Uint8Array.of(10);

function line(target: PrintTarget, bytes: Uint8Array): void {
  target.out(target.hex ? escaped(bytes) : bytes);
  target.out(NEWLINE);
}

const escaped = (bytes: Uint8Array): string =>
  Array.from(bytes, (byte) => `\\x${byte.toString(16).padStart(2, "0")}`).join("");

function printRows(target: PrintTarget, { rows }: Rows): void {
  for (const row of rows) target.out(`${target.text(row.join(", "))}\n`);
}

function roleGet(target: PrintTarget, { role, perm }: Answers["roleGet"]): void {
  const rangesExcept = (type: PermissionType): string =>
    perm.map((each) => (each.permType === type ? "" : `\t${target.text(rangeText(each))}\n`)).join("");
  target.out(`Role ${target.text(role)}\n`);
  target.out(`KV Read:\n${rangesExcept(PermissionType.Write)}`);
  target.out(`KV Write:\n${rangesExcept(PermissionType.Read)}`);
}

function rangeText({ key, rangeEnd }: Permission): string {
  const from = fromBytes(key);
  const to = fromBytes(rangeEnd);
  if (to === "") return from;
  const range = to === "\0" ? `[${from}, <open ended>` : `[${from}, ${to})`;
  return fromBytes(prefixRangeEnd(key)) === to ? `${range} (prefix ${from})` : range;
}

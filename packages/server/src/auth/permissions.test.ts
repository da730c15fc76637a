// Which right each part of a request needs. boot.auth.test.ts checks that every call asks for it.
import { type Init, PermissionType, type RequestOp } from "@etcd-ts/client/wire";
import { afterAll, beforeAll, expect, it } from "vitest";
import { utf8Bytes } from "../lib/bytes.ts";
import { InternalRaftRequest } from "../pb/etcdserverpb.ts";
import { leasesWith, outcomeOf, StoreHarness } from "./testing/store.ts";

type Request = Init<InternalRaftRequest>;
type Keys = { readonly key: Uint8Array; readonly rangeEnd?: Uint8Array };

/** Each key is named after the user's rights on it. Lease N has the Nth key, and also the first. */
const KEYS = ["both", "none", "read", "write"];
const BOTH = utf8Bytes("both");
const leaseOf = (name: string): bigint => BigInt(KEYS.indexOf(name) + 1);
let harness: StoreHarness;

beforeAll(async () => {
  harness = await StoreHarness.open({ leases: leasesWith((id) => [BOTH, utf8Bytes(KEYS[Number(id) - 1] ?? "both")]) });
  for (const name of ["root", "user"]) {
    harness.apply({ authUserAdd: { name, options: { noPassword: true } } });
    harness.apply({ authRoleAdd: { name } });
    harness.apply({ authUserGrantRole: { user: name, role: name } });
  }
  const rights = { both: PermissionType.ReadWrite, read: PermissionType.Read, write: PermissionType.Write };
  for (const [key, permType] of Object.entries(rights)) {
    harness.apply({ authRoleGrantPermission: { name: "user", perm: { permType, key: utf8Bytes(key) } } });
  }
  harness.apply({ authEnable: {} });
});
afterAll(() => harness[Symbol.asyncDispose]());

const callerNamed = (username: string) => ({ username, authRevision: harness.store.revision });

function isAllowed(init: Request, username = "user"): boolean {
  const request = InternalRaftRequest.create({ ...init, header: callerNamed(username) });
  return outcomeOf(() => harness.store.checkApply(request, request.header)) === "ok";
}

function operationOf({ range, put, deleteRange, txn = {} }: Request): Init<RequestOp> {
  if (range) return { request: { kind: "requestRange", value: range } };
  if (put) return { request: { kind: "requestPut", value: put } };
  if (deleteRange) return { request: { kind: "requestDeleteRange", value: deleteRange } };
  return { request: { kind: "requestTxn", value: txn } };
}

/** Returns a transaction in which the request follows a permitted operation. */
const inBranch = (branch: "success" | "failure", request: Request): Request => ({
  txn: { [branch]: [{ put: { key: BOTH, lease: leaseOf("both") } }, request].map(operationOf) },
});

const PLACES: readonly ((request: Request) => Request)[] = [
  (request) => request,
  (request) => inBranch("success", request),
  (request) => inBranch("failure", request),
  (request) => inBranch("failure", inBranch("success", request)),
];

const RANGED: [string, allowed: string[], (keys: Keys) => Request][] = [
  ["a read", ["both", "read"], (range) => ({ range })],
  ["a comparison", ["both", "read"], (keys) => ({ txn: { compare: [{ key: BOTH }, keys] } })],
  ["a deletion", ["both", "write"], (deleteRange) => ({ deleteRange })],
  ["a deletion with prev_kv", ["both"], (keys) => ({ deleteRange: { ...keys, prevKv: true } })],
];

it.each<[string, allowed: string[], (keys: Keys, lease: bigint) => Request]>([
  ...RANGED,
  ["a put", ["both", "write"], (put) => ({ put })],
  ["a put with prev_kv", ["both"], ({ key }) => ({ put: { key, prevKv: true } })],
  ["a put on the lease of another key", ["both", "write"], (_, lease) => ({ put: { key: BOTH, lease } })],
])("%s is allowed for the rights %j, alone and anywhere in a transaction", (_, allowed, requestFor) => {
  for (const place of PLACES) {
    expect(KEYS.filter((name) => isAllowed(place(requestFor({ key: utf8Bytes(name) }, leaseOf(name)))))).toEqual(
      allowed,
    );
  }
});

it.each(RANGED)("%s is refused if only its first key is permitted", (_name, _allowed, requestFor) => {
  for (const place of PLACES) expect(isAllowed(place(requestFor({ key: BOTH, rangeEnd: utf8Bytes("c") })))).toBe(false);
});

it("a user must be able to write all keys of a lease to revoke it, and to read them to list them", () => {
  expect(KEYS.filter((name) => isAllowed({ leaseRevoke: { id: leaseOf(name) } }))).toEqual(["both", "write"]);
  const list = (name: string) => harness.store.checkLeaseKeys(callerNamed("user"), [BOTH, utf8Bytes(name)]);
  expect(KEYS.filter((name) => outcomeOf(() => list(name)) === "ok")).toEqual(["both", "read"]);
});

it("only root's entries may manage users and roles, even if a member has let another's into the log", () => {
  const fields = Object.keys(InternalRaftRequest.create()).filter((field) => /^auth[A-Z]/.test(field));
  expect(fields).toContain("authUserChangePassword");
  const allowedFor = (username: string) => fields.filter((field) => isAllowed({ [field]: {} }, username));
  expect(["root", "user", "deleted"].map(allowedFor)).toEqual([fields, [], []]);
});

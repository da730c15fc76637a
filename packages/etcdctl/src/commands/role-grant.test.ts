import { expect, test } from "vitest";
import { bytes, etcdctl, etcdError, rpcError } from "../testing/harness.ts";

const [READ, WRITE, READWRITE] = [0, 1, 2];
const entry = (permType: number, end: string) => ({ permType, key: bytes("a"), rangeEnd: bytes(end) });
const HIDDEN = [entry(READ, ""), entry(READWRITE, "b")];

/** Grants `read` on [a, b). Each of `failures` is thrown by one call of its method. */
async function narrow(stored: readonly object[], failures: Record<string, Error[]> = {}) {
  let perm = stored;
  const step = (method: string, change: () => void) => () => {
    const failure = failures[method]?.shift();
    if (failure) throw failure;
    change();
    return { perm };
  };
  const answers = {
    RoleGet: step("Get", () => {}),
    RoleRevokePermission: step("Revoke", () => {
      perm = stored.slice(0, 1);
    }),
    RoleGrantPermission: step("Grant", () => {}),
  };
  const { exit, out, err, calls } = await etcdctl(["role", "grant-permission", "r", "read", "a", "b"], { answers });
  return { exit, out, err, steps: calls.map(({ method }) => method.replace(/Role|Permission/g, "")).join(" ") };
}

test.each([
  ["no entry", [], "Get Grant"],
  ["an entry that etcd replaces", [entry(READWRITE, "b"), entry(READ, "")], "Get Grant"],
  ["the same entry", [entry(READWRITE, ""), entry(READ, "b")], "Get Grant"],
  ["a wider entry that etcd would keep", HIDDEN, "Get Revoke Grant"],
  ["a second entry for the range", [entry(READ, "b"), entry(WRITE, "b")], "Get Revoke Grant"],
])("role grant-permission leaves only the new permission in a role with %s", async (_, stored, steps) => {
  expect(await narrow(stored)).toEqual({ exit: 0, out: "Role r updated\n", err: "", steps });
});

const outage = () => rpcError(14, "connection dropped");

test("role grant-permission grants nothing unless it has read the role and revoked the old entry", async () => {
  expect(await narrow(HIDDEN, { Get: [outage()] })).toMatchObject({ exit: 1, steps: "Get" });
  const denied = etcdError("etcdserver: permission denied");
  expect(await narrow(HIDDEN, { Revoke: [denied] })).toMatchObject({ exit: 1, steps: "Get Revoke" });
  expect(await narrow(HIDDEN, { Revoke: [outage()] })).toMatchObject({ exit: 0, steps: "Get Revoke Get Revoke Grant" });
});

test("role grant-permission repeats a grant that fails after the revocation, and then says what is left", async () => {
  expect(await narrow(HIDDEN, { Grant: [outage()] })).toMatchObject({ exit: 0, steps: "Get Revoke Grant Get Grant" });
  expect(await narrow(HIDDEN, { Grant: [outage(), outage(), outage()] })).toMatchObject({
    exit: 1,
    out: "",
    err: expect.stringContaining("or none: repeat this command"),
  });
});

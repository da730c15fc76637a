import { expect, test } from "vitest";
import { bytes, etcdctl, etcdError, rpcError } from "../testing/harness.ts";

const [READ, WRITE, READWRITE] = [0, 1, 2];
const entry = (permType: number, end: string, key = "a") => ({ permType, key: bytes(key), rangeEnd: bytes(end) });
type Entry = ReturnType<typeof entry>;
const HIDDEN = [entry(READ, ""), entry(READWRITE, "b")];
const NARROWED = [entry(READ, ""), entry(READ, "b")];

const isAt = (a: Entry, b: Entry): boolean => Buffer.compare(a.key, b.key) === 0;
const isSame = (a: Entry, b: Entry): boolean => isAt(a, b) && Buffer.compare(a.rangeEnd, b.rangeEnd) === 0;
const mayRead = (perm: readonly Entry[], name: string): boolean =>
  perm.some(
    ({ permType, key, rangeEnd }) =>
      permType !== WRITE && Buffer.compare(key, bytes(name)) <= 0 && Buffer.compare(bytes(name), rangeEnd) < 0,
  );

/**
 * Grants `read` on [a, b), or runs `words` on that range, in a role that behaves as etcd's.
 * The calls with the numbers in `failures` throw.
 */
async function narrow(
  stored: readonly Entry[],
  failures: Record<number, Error> = {},
  words = "grant-permission r read",
) {
  let perm = stored;
  let count = 0;
  let wasAlwaysReadable = true;
  const step = (change: (request: never) => readonly Entry[]) => (request: unknown) => {
    const failure = failures[++count];
    if (failure) throw failure;
    perm = change(request as never);
    wasAlwaysReadable &&= mayRead(perm, "a") && mayRead(perm, "az");
    return { perm };
  };
  const answers = {
    RoleGet: step(() => perm),
    RoleRevokePermission: step((range: Entry) => perm.filter((each) => !isSame(each, range))),
    RoleGrantPermission: step(({ perm: given }: { perm: Entry }) => {
      const added = {
        permType: given.permType,
        key: Uint8Array.from(given.key),
        rangeEnd: Uint8Array.from(given.rangeEnd),
      };
      const first = perm.find((each) => isAt(each, added));
      return first && isSame(first, added) ? perm.with(perm.indexOf(first), added) : [...perm, added];
    }),
  };
  const { exit, out, err, calls } = await etcdctl(["role", ...words.split(" "), "a", "b"], { answers });
  const steps = calls.map(({ method }) => method.replace(/Role|Permission/g, "")).join(" ");
  return { exit, out, err, steps, perm, wasAlwaysReadable };
}

const textOf = (perm: readonly Entry[]) =>
  perm.map(({ permType, key, rangeEnd }) => [permType, ...key, "to", ...rangeEnd].join(" "));

test.each([
  ["no entry", [], "Get Grant"],
  ["an entry that etcd replaces", [entry(READWRITE, "b"), entry(READ, "")], "Get Grant"],
  ["the same entry", [entry(READWRITE, ""), entry(READ, "b")], "Get Grant"],
  ["a wider entry that etcd would keep", HIDDEN, "Get Grant Grant Revoke Grant Revoke Revoke"],
  ["another right, which must end first", [entry(READ, ""), entry(WRITE, "b")], "Get Revoke Grant"],
  ["a second entry for the range", [entry(READ, "b"), entry(WRITE, "b")], "Get Grant Grant Revoke Grant Revoke Revoke"],
])("role grant-permission leaves only the new permission in a role with %s", async (_, stored, steps) => {
  expect(await narrow(stored)).toMatchObject({ exit: 0, out: "Role r updated\n", err: "", steps });
});

const outage = () => rpcError(14, "connection dropped");

test("role grant-permission changes nothing unless it has read the role, and may change it", async () => {
  expect(await narrow(HIDDEN, { 1: outage() })).toMatchObject({ exit: 1, steps: "Get" });
  const denied = await narrow(HIDDEN, { 2: etcdError("etcdserver: permission denied") });
  expect(denied).toMatchObject({ exit: 1, perm: HIDDEN, err: expect.not.stringContaining("repeat") });
});

test.each([0, 2, 3, 4, 5, 6, 7])(
  "role grant-permission never takes away a right that stays, if call %i fails",
  async (at) => {
    const { exit, perm, wasAlwaysReadable } = await narrow(HIDDEN, { [at]: outage() });
    expect([exit, textOf(perm), wasAlwaysReadable]).toEqual([0, textOf(NARROWED), true]);
  },
);

test.each([3, 4, 5])(
  "role grant-permission that gives up at call %i says so, and its repetition tidies up",
  async (at) => {
    const failed = await narrow(HIDDEN, { [at]: outage(), [at + 1]: outage(), [at + 2]: outage() });
    expect(failed).toMatchObject({ exit: 1, out: "", err: expect.stringContaining("or none: repeat this command") });
    expect(textOf((await narrow(failed.perm)).perm)).toEqual(textOf(NARROWED));
  },
);

test.each([3, 4, 5, 6, 7])(
  "no temporary permission outlasts the next command after a failure at call %i",
  async (at) => {
    const { perm } = await narrow(HIDDEN, { [at]: outage(), [at + 1]: outage(), [at + 2]: outage() });
    expect(textOf(perm)).toContain(textOf([entry(READ, "b", "a\0")])[0]);

    const revoked = await narrow(perm, {}, "revoke-permission r");
    expect([revoked.exit, textOf(revoked.perm)]).toEqual([0, textOf([entry(READ, "")])]);
    const changed = await narrow(perm, {}, "grant-permission r write");
    expect([changed.exit, textOf(changed.perm)]).toEqual([0, textOf([entry(READ, ""), entry(WRITE, "b")])]);
  },
);

test.each(["grant-permission r read", "revoke-permission r"])(
  "role %s leaves the user's own permission for the first key of the range",
  async (words) => {
    const own = entry(READ, "a\0");
    expect(textOf((await narrow([entry(READ, "b"), own], {}, words)).perm)).toContain(textOf([own])[0]);
  },
);

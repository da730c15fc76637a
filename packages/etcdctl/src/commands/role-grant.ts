// A grant normally replaces the role's permission for the same range. etcd compares it only with the first permission
// that starts at the same key, so it can add a second entry instead, and the old one then still counts.
import { type Io, terminalText } from "@etcd-ts/cli";
import { Auth, type Permission, PermissionType, type ResponseHeader } from "@etcd-ts/client/wire";
import type { Connected } from "../context.ts";
import { isTransient, withConsequence } from "../errors.ts";

const ATTEMPTS_MAX = 3;
/** Signals are put off while the role is between its old and its new permissions, so those calls must end by themselves. */
const STEP_TIMEOUT_MS = 10_000;

export interface Grant {
  readonly role: string;
  readonly perm: Permission;
}

type Range = Pick<Permission, "key" | "rangeEnd">;

const isSameRange = (a: Range, b: Range): boolean =>
  Buffer.compare(a.key, b.key) === 0 && Buffer.compare(a.rangeEnd, b.rangeEnd) === 0;

/** Returns whether the role would still allow more on the range than the grant does. */
function wouldKeepMore(stored: readonly Permission[], perm: Permission): boolean {
  const atKey = stored.filter(({ key }) => Buffer.compare(key, perm.key) === 0);
  return atKey.slice(1).some((each) => isSameRange(each, perm) && each.permType !== perm.permType);
}

/**
 * Returns permissions for the same keys under other ranges, which a revocation of `perm` therefore leaves. They are
 * granted in this order and revoked in the reverse, so the first, which no user would grant, marks an unfinished command.
 */
function standInsOf<T extends Range>(perm: T): T[] {
  const second = Buffer.concat([perm.key, Uint8Array.of(0)]);
  const firstKey = { ...perm, rangeEnd: second };
  return perm.rangeEnd.length === 0 ? [firstKey] : [{ ...perm, key: second }, firstKey];
}

/** Returns the stand-ins that an unfinished command has left for the range, in the order in which to revoke them. */
function leftoversOf(stored: readonly Permission[], range: Range): Permission[] {
  const found = standInsOf(range).map((standIn) => stored.find((each) => isSameRange(each, standIn)));
  const type = found[0]?.permType;
  if (type === undefined || type === PermissionType.ReadWrite) return [];
  return found.flatMap((each) => (each?.permType === type ? [each] : [])).reverse();
}

/** Revokes the permission on a range with any stand-ins, because nobody can type their keys. */
export async function revokePermission(
  { client }: Connected,
  role: string,
  range: Range,
): Promise<ResponseHeader | undefined> {
  const stored = (await client.call(Auth.methods.roleGet, { role })).perm;
  const leftovers = leftoversOf(stored, range);
  const hasOnlyLeftovers = leftovers.length > 0 && !stored.some((each) => isSameRange(each, range));

  let header: ResponseHeader | undefined;
  for (const { key, rangeEnd } of hasOnlyLeftovers ? leftovers : [...leftovers, range])
    header = (await client.call(Auth.methods.roleRevokePermission, { role, key, rangeEnd })).header;
  return header;
}

/**
 * Leaves the role exactly this permission on its range. Old entries are revoked first, so that the role never has both
 * the old and the new rights. Meanwhile, stand-ins hold a right that it has before and after, so that no watch or call
 * is refused. @throws ExitError
 */
export async function grantPermission(
  io: Io,
  { client }: Connected,
  grant: Grant,
): Promise<ResponseHeader | undefined> {
  const { role, perm } = grant;
  let timeoutMs: number | undefined;
  const read = async () => (await client.call(Auth.methods.roleGet, { role }, { timeoutMs })).perm;
  const add = async (each: Permission) =>
    (await client.call(Auth.methods.roleGrantPermission, { name: role, perm: each }, { timeoutMs })).header;
  const revoke = ({ key, rangeEnd }: Permission) =>
    client.call(Auth.methods.roleRevokePermission, { role, key, rangeEnd }, { timeoutMs });
  if (perm.permType === PermissionType.ReadWrite) return await add(perm);

  let stored = await read();
  // An unfinished grant of the other right must not outlast this one.
  const outdated = leftoversOf(stored, perm).filter(({ permType }) => permType !== perm.permType);
  for (const each of outdated) await revoke(each);
  if (outdated.length > 0) stored = await read();

  const typesOn = (range: Permission): PermissionType[] =>
    stored.filter((each) => isSameRange(each, range)).map(({ permType }) => permType);
  const isStored = (range: Permission): boolean => typesOn(range).length > 0;
  // An entry of another type is the user's own, and stays as it is.
  const standIns = standInsOf(perm).filter((each) => typesOn(each).every((type) => type === perm.permType));
  if (!wouldKeepMore(stored, perm) && leftoversOf(stored, perm).length === 0) return await add(perm);

  io.catchSignals();
  timeoutMs = STEP_TIMEOUT_MS;
  let mayHaveChanged = false;
  for (let attempt = 1; ; attempt++) {
    try {
      if (attempt > 1) stored = await read();
      const mustRevoke = wouldKeepMore(stored, perm);
      const keepsRight = typesOn(perm).some((type) => type === PermissionType.ReadWrite || type === perm.permType);
      const held = mustRevoke && keepsRight ? standIns : standIns.filter(isStored);

      for (const each of held.filter((standIn) => !isStored(standIn))) {
        await add(each);
        mayHaveChanged = true;
      }
      if (mustRevoke) await revoke(perm);
      mayHaveChanged = true;
      let header: ResponseHeader | undefined;
      const isGranted = !mustRevoke && held.length > 0 && typesOn(perm)[0] === perm.permType;
      if (!isGranted) header = await add(perm);
      for (const each of held.toReversed()) header = (await revoke(each)).header;
      return header;
    } catch (error) {
      mayHaveChanged ||= isTransient(error);
      if (!mayHaveChanged) throw error;
      if (isTransient(error) && attempt < ATTEMPTS_MAX) continue;
      const state = `role ${terminalText(role)} may have its old permission on this range, temporary ones, or none: repeat this command`;
      throw withConsequence(error, state);
    }
  }
}

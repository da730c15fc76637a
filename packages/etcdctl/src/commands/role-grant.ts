// A grant normally replaces the role's permission for the same range. etcd compares it only with the first permission
// that starts at the same key, so it can add a second entry instead, and the old one then still counts.
import { type Io, terminalText } from "@etcd-ts/cli";
import { Auth, type Permission, PermissionType, type ResponseHeader } from "@etcd-ts/client/wire";
import type { Connected } from "../context.ts";
import { isTransient, withConsequence } from "../errors.ts";

const ATTEMPTS_MAX = 3;
/** Signals are put off while the role may lack its permission, so those calls must end by themselves. */
const STEP_TIMEOUT_MS = 10_000;

export interface Grant {
  readonly role: string;
  readonly perm: Permission;
}

/** Returns whether the role would still allow more on the range than the grant does. */
async function wouldKeepMore({ client }: Connected, { role, perm }: Grant, timeoutMs?: number): Promise<boolean> {
  if (perm.permType === PermissionType.ReadWrite) return false;

  const stored = await client.call(Auth.methods.roleGet, { role }, { timeoutMs });
  const atKey = stored.perm.filter(({ key }) => Buffer.compare(key, perm.key) === 0);
  const isMore = ({ rangeEnd, permType }: Permission): boolean =>
    Buffer.compare(rangeEnd, perm.rangeEnd) === 0 && permType !== perm.permType;
  return atKey.slice(1).some(isMore);
}

/**
 * Leaves the role exactly this permission on its range. The old entries are revoked first, so that the role never has
 * both the old and the new rights. @throws ExitError
 */
export async function grantPermission(io: Io, connected: Connected, grant: Grant): Promise<ResponseHeader | undefined> {
  const { client } = connected;
  const { role, perm } = grant;
  const add = async (timeoutMs?: number): Promise<ResponseHeader | undefined> =>
    (await client.call(Auth.methods.roleGrantPermission, { name: role, perm }, { timeoutMs })).header;
  if (!(await wouldKeepMore(connected, grant))) return await add();

  io.catchSignals();
  const range = { role, key: perm.key, rangeEnd: perm.rangeEnd };
  let mayBeRevoked = false;
  for (let attempt = 1; ; attempt++) {
    try {
      if (attempt === 1 || (await wouldKeepMore(connected, grant, STEP_TIMEOUT_MS)))
        await client.call(Auth.methods.roleRevokePermission, range, { timeoutMs: STEP_TIMEOUT_MS });
      mayBeRevoked = true;
      return await add(STEP_TIMEOUT_MS);
    } catch (error) {
      mayBeRevoked ||= isTransient(error);
      if (!mayBeRevoked) throw error;
      if (isTransient(error) && attempt < ATTEMPTS_MAX) continue;
      const state = `role ${terminalText(role)} may have its old permission on this range, or none: repeat this command`;
      throw withConsequence(error, state);
    }
  }
}

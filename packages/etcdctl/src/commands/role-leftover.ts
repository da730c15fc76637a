// A grant normally replaces the role's permission for the same range. etcd compares it only with the first permission
// that starts at the same key, so it can add a second entry instead, and the old one then still counts.
import { shellCommand, terminalText } from "@etcd-ts/cli";
import { Auth, type Permission, PermissionType, PermissionTypeInfo } from "@etcd-ts/client/wire";
import type { CommandContext, Connected } from "../context.ts";
import { programWords } from "../contexts/apply.ts";
import { errorText } from "../errors.ts";
import { enumName } from "../print/answers.ts";

export interface Grant {
  readonly role: string;
  readonly perm: Permission;
  /** The key and the end key, as they were typed. */
  readonly range: readonly string[];
}

const typeName = ({ permType }: Permission): string => enumName(PermissionTypeInfo, permType).toLowerCase();

/** Reads the role back, and warns if it allows more on the granted range than was granted. */
export async function warnOfLeftover(context: CommandContext, connected: Connected, grant: Grant): Promise<void> {
  const { role, perm, range } = grant;
  if (perm.permType === PermissionType.ReadWrite) return;

  const { client, timeoutMs } = connected;
  const warn = (text: string): void => context.io.err.write(`Warning: ${terminalText(text)}\n`);
  const stored = await client.call(Auth.methods.roleGet, { role }, { timeoutMs }).catch((error: unknown) => {
    warn(`the permission is granted, but it is unknown whether role ${role} keeps a wider one: ${errorText(error)}`);
  });
  const hasSameRange = ({ key, rangeEnd }: Permission): boolean =>
    Buffer.compare(key, perm.key) === 0 && Buffer.compare(rangeEnd, perm.rangeEnd) === 0;
  const leftover = stored?.perm.find((each) => hasSameRange(each) && each.permType !== perm.permType);
  if (!leftover) return;

  const rangeFlags = (["prefix", "from-key"] as const).filter((name) => context.flags.bool(name));
  const needsSeparator = [role, ...range].some((word) => word.startsWith("-"));
  const flags = [...rangeFlags.map((name) => `--${name}`), ...(needsSeparator ? ["--"] : [])];
  const line = (verb: string, ...operands: string[]): string =>
    `  ${shellCommand([...programWords(context), "role", verb, ...flags, role, ...operands])}\n`;
  warn(
    `role ${role} still has ${typeName(leftover)} permission on this range, because the cluster has kept the old ` +
      "entry beside the new one. Revoke both, and then grant the permission again:",
  );
  context.io.err.write(line("revoke-permission", ...range) + line("grant-permission", typeName(perm), ...range));
}

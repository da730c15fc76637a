import { badArgs, flag, type Flags, fromBytes, onlyArgument, toBytes, usesOwnWords } from "@etcd-ts/cli";
import { prefixRangeEnd } from "@etcd-ts/client/internal";
import { Auth, PermissionTypeInfo } from "@etcd-ts/client/wire";
import { PREFIX_HINT } from "../args/keys.ts";
import { command } from "../context.ts";
import { changeAuth } from "./auth.ts";
import { grantPermission, revokePermission } from "./role-grant.ts";

export const role = () =>
  command("role", "<subcommand>")
    .group("Users", 3)
    .summary("Manage roles")
    .examples("etcdctl role add reader", "etcdctl role grant-permission reader read --prefix /config/")
    .subcommands(roleAdd(), roleGet(), roleList(), roleDelete(), roleGrantPermission(), roleRevokePermission());

const roleAdd = () =>
  command("add", "<role name>")
    .summary("Add a role")
    .examples("etcdctl role add reader")
    .run(async (context, args) => {
      const role = onlyArgument(args, "role add command requires role name as its argument");
      await changeAuth(context, Auth.methods.roleAdd, { name: role }, `Role ${role} created`);
    });

const roleGet = () =>
  command("get", "<role name>")
    .readsOnly()
    .summary("Print the permissions of a role")
    .examples("etcdctl role get reader")
    .completes("role")
    .run(async (context, args) => {
      const role = onlyArgument(args, "role get command requires role name as its argument");
      await using connected = await context.connect();
      const { client, printer } = connected;
      printer.print("roleGet", { ...(await client.call(Auth.methods.roleGet, { role })), role });
    });

const roleList = () =>
  command("list")
    .readsOnly()
    .summary("List all roles")
    .examples("etcdctl role list")
    .run(async (context, args) => {
      if (args.length > 0) throw badArgs("role list command requires no arguments");
      await using connected = await context.connect();
      const { client, printer } = connected;
      printer.print("roleList", await client.call(Auth.methods.roleList, {}));
    });

const roleDelete = () =>
  command("delete", "<role name>")
    .summary("Delete a role")
    .examples("etcdctl role delete reader")
    .completes("role")
    .run(async (context, args) => {
      const role = onlyArgument(args, "role delete command requires role name as its argument");
      await changeAuth(context, Auth.methods.roleDelete, { role }, `Role ${role} deleted`);
    });

const roleGrantPermission = () =>
  command("grant-permission", "[options] <role name> <permission type> <key> [endkey]")
    .summary("Grant a permission on keys to a role")
    .examples(
      "etcdctl role grant-permission reader read --prefix /config/",
      "etcdctl role grant-permission owner readwrite a c",
    )
    .completes("role", "permission", "key", "key")
    .takesRangeAt(2)
    .flags(...rangeFlags())
    .run(async (context, args) => {
      const [role, type, ...range] = args;
      if (role === undefined || type === undefined || range.length === 0) {
        throw badArgs("role grant command requires role name, permission type, and key [endkey] as its argument");
      }
      const permType = PermissionTypeInfo.numberOf[type.toUpperCase()];
      if (permType === undefined) throw badArgs(`invalid permission type: ${type}`);
      const { key, rangeEnd } = permissionRange(context.flags, range);
      const perm = { permType, key: toBytes(key), rangeEnd: toBytes(rangeEnd) };
      await using connected = await context.connect();
      const header = await grantPermission(context.io, connected, { role, perm });
      connected.printer.print("authChange", { header, message: `Role ${role} updated` });
      if (key.endsWith("*") && usesOwnWords(context.io))
        context.io.err.write(`Note: * is no wildcard, but a part of the key. ${PREFIX_HINT}\n`);
    });

/** Accepts a flag with a long dash as a key, because a permission that was granted with one must be revocable. */
const roleRevokePermission = () =>
  command("revoke-permission", "<role name> <key> [endkey]")
    .summary("Revoke a permission on keys from a role")
    .examples("etcdctl role revoke-permission reader --prefix /config/")
    .completes("role", "key", "key")
    .flags(...rangeFlags())
    .run(async (context, args) => {
      const [role, ...range] = args;
      const [given] = range;
      if (role === undefined || given === undefined) {
        throw badArgs("role revoke-permission command requires role name and key [endkey] as its argument");
      }
      const { key, rangeEnd } = permissionRange(context.flags, range);
      const end = rangeEnd === "\0" ? "<open ended>" : `${rangeEnd})`;
      const subject = rangeEnd === "" ? `key ${given}` : `range [${given}, ${end}`;
      const message = `Permission of ${subject} is revoked from role ${role}`;
      await using connected = await context.connect();
      const header = await revokePermission(connected, role, { key: toBytes(key), rangeEnd: toBytes(rangeEnd) });
      connected.printer.print("authChange", { header, message });
    });

/** Flags that extend a permission from one key to a range. */
const rangeFlags = () => [
  flag.bool("prefix", "select all keys that start with KEY"),
  flag.bool("from-key", "select KEY and all keys after it, in byte order"),
];

/**
 * Returns the range of a permission. An empty key means the smallest key or, with a range flag, all keys.
 * @throws ExitError 128
 */
function permissionRange(flags: Flags, args: readonly string[]): { key: string; rangeEnd: string } {
  const [key = "", end] = args;
  const prefix = flags.bool("prefix");
  const fromKey = flags.bool("from-key");
  // `"" "" --prefix` and `"" --prefix true` are known spellings of all keys.
  const isIgnored = key === "" && (end === "" || (end === "true" && (prefix || fromKey)));
  if (end !== undefined && !isIgnored) {
    if (prefix || fromKey) throw badArgs(`unexpected endkey argument with --${prefix ? "prefix" : "from-key"} flag`);
    return { key: key || "\0", rangeEnd: end };
  }
  if (prefix && fromKey) throw badArgs("--from-key and --prefix flags are mutually exclusive");
  if (key === "") return { key: "\0", rangeEnd: prefix || fromKey ? "\0" : "" };
  if (prefix) return { key, rangeEnd: fromBytes(prefixRangeEnd(toBytes(key))) };
  return { key, rangeEnd: fromKey ? "\0" : "" };
}

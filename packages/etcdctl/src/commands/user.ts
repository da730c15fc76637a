import { badArgs, flag, type Io, onlyArgument, textFor } from "@etcd-ts/cli";
import { Auth } from "@etcd-ts/client/wire";
import { type CommandContext, command } from "../context.ts";
import { askPassword, readPassword } from "../connect/passwords.ts";
import { changeAuth } from "./auth.ts";

export const user = () =>
  command("user", "<subcommand>")
    .group("Users", 2)
    .summary("Manage users")
    .examples("etcdctl user add alice", "etcdctl user grant-role alice reader")
    .subcommands(userAdd(), userGet(), userList(), userDelete(), userPasswd(), userGrantRole(), userRevokeRole());

const userAdd = () =>
  command("add", "<user name or user:password> [options]")
    .summary("Add a user")
    .examples("etcdctl user add alice", "etcdctl user add alice --no-password")
    .flags(
      interactiveFlag(),
      flag.string("new-user-password", "password of the new user; the process list shows it for a moment"),
      flag.bool("no-password", "the user has no password and authenticates by client certificate"),
    )
    .run(async (context, args) => {
      const given = onlyArgument(args, "user add command requires user name as its argument");
      const noPassword = context.flags.bool("no-password");
      const [name, password] = noPassword ? [given, ""] : await nameAndPassword(context, given);
      const request = { name, password, options: { noPassword } };
      await changeAuth(context, Auth.methods.userAdd, request, `User ${name} created`);
    });

async function nameAndPassword(context: CommandContext, given: string): Promise<[string, string]> {
  const fromFlag = context.flags.string("new-user-password");
  if (fromFlag !== "") return [given, fromFlag];
  const colon = given.indexOf(":");
  if (colon === 0) throw badArgs("empty user name is not allowed");
  if (colon > 0) return [given.slice(0, colon), given.slice(colon + 1)];
  return [given, await newPassword(context, given)];
}

const userGet = () =>
  command("get", "<user name> [options]")
    .readsOnly()
    .summary("Print the roles of a user")
    .examples("etcdctl user get alice --detail")
    .completes("user")
    .flags(flag.bool("detail", "also print the permissions of the roles"))
    .run(async (context, args) => {
      const name = onlyArgument(args, "user get command requires user name as its argument");
      await using connected = await context.connect();
      const { client, printer } = connected;
      const response = await client.call(Auth.methods.userGet, { name });
      if (!context.flags.bool("detail")) {
        printer.print("userGet", { ...response, user: name });
        return;
      }
      context.io.out.write(`User: ${textFor(context.io.out, name)}\n`);
      for (const role of response.roles) {
        context.io.out.write("\n");
        printer.print("roleGet", { ...(await client.call(Auth.methods.roleGet, { role })), role });
      }
    });

const userList = () =>
  command("list")
    .readsOnly()
    .summary("List all users")
    .examples("etcdctl user list")
    .run(async (context, args) => {
      if (args.length > 0) throw badArgs("user list command requires no arguments");
      await using connected = await context.connect();
      const { client, printer } = connected;
      printer.print("userList", await client.call(Auth.methods.userList, {}));
    });

const userDelete = () =>
  command("delete", "<user name>")
    .summary("Delete a user")
    .examples("etcdctl user delete alice")
    .completes("user")
    .run(async (context, args) => {
      const name = onlyArgument(args, "user delete command requires user name as its argument");
      await changeAuth(context, Auth.methods.userDelete, { name }, `User ${name} deleted`);
    });

const userPasswd = () =>
  command("passwd", "<user name> [options]")
    .summary("Change a user's password")
    .examples("etcdctl user passwd alice")
    .completes("user")
    .flags(interactiveFlag())
    .run(async (context, args) => {
      const name = onlyArgument(args, "user passwd command requires user name as its argument");
      const password = await newPassword(context, name);
      // Nobody can log in with an empty password.
      if (password === "") throw badArgs("empty password");
      await changeAuth(context, Auth.methods.userChangePassword, { name, password }, "Password updated");
    });

const userGrantRole = () =>
  command("grant-role", "<user name> <role name>")
    .summary("Grant a role to a user")
    .examples("etcdctl user grant-role alice reader")
    .completes("user", "role")
    .run(async (context, args) => {
      const [user, role] = args;
      if (user === undefined || role === undefined || args.length > 2) {
        throw badArgs("user grant command requires user name and role name as its argument");
      }
      await changeAuth(context, Auth.methods.userGrantRole, { user, role }, `Role ${role} is granted to user ${user}`);
    });

const userRevokeRole = () =>
  command("revoke-role", "<user name> <role name>")
    .summary("Revoke a role from a user")
    .examples("etcdctl user revoke-role alice reader")
    .completes("user", "role")
    .run(async (context, args) => {
      const [user, role] = args;
      if (user === undefined || role === undefined || args.length > 2) {
        throw badArgs("user revoke-role requires user name and role name as its argument");
      }
      const message = `Role ${role} is revoked from user ${user}`;
      await changeAuth(context, Auth.methods.userRevokeRole, { name: user, role }, message);
    });

const interactiveFlag = () =>
  flag.bool("interactive", "prompt for the password instead of reading it from standard input", { default: "true" });

/** Prompts for a new password twice, or reads a line of standard input, which may be empty. */
async function newPassword({ flags, io, savedContext, permitChange }: CommandContext, user: string): Promise<string> {
  // Nobody should type a password twice to be refused afterwards.
  await permitChange();
  if (!flags.bool("interactive")) return passwordFromInput(io);
  const cluster = savedContext()?.title;
  const name = textFor(io.out, user);
  // With a context, "Password of NAME on CLUSTER" is the prompt of the login.
  const password = await askPassword(io, cluster ? `New password of ${name} on ${cluster}: ` : `Password of ${name}: `);
  if (password === "") throw badArgs("empty password");
  const again = await askPassword(io, `Type password of ${name} again for confirmation: `);
  if (again !== password) throw badArgs("given passwords are different");
  return password;
}

/** etcd's tool stores only the first word, so a script that was written for it may log in with either text. */
async function passwordFromInput(io: Io): Promise<string> {
  const line = await readPassword(io, false);
  if (!/[ \t]/.test(line)) return line;
  throw badArgs(
    "the password on standard input has a space or a tab: remove it, or leave out --interactive=false and give the line twice",
  );
}

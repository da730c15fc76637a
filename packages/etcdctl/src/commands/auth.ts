import { badArgs } from "@etcd-ts/cli";
import type { MethodOf } from "@etcd-ts/client";
import { Auth } from "@etcd-ts/client/wire";
import { type CommandContext, command } from "../context.ts";
import type { HeaderOnly } from "../print/answers.ts";

export const auth = () =>
  command("auth", "<enable or disable>")
    .group("Users", 1)
    .summary("Enable or disable authentication")
    .examples("etcdctl user add root", "etcdctl auth enable", "etcdctl --user root auth disable")
    .subcommands(authEnable(), authDisable(), authStatus());

const isKind = (error: unknown, kind: string): boolean => (error as { kind?: unknown }).kind === kind;

/** If the user root exists but does not have the role root, grants that role first. */
const authEnable = () =>
  command("enable")
    .summary("Enable authentication")
    .examples("etcdctl auth enable")
    .run(async (context, args) => {
      if (args.length > 0) throw badArgs("auth enable command does not accept any arguments");
      await using connected = await context.connect();
      const { client, timeoutMs } = connected;
      const start = context.io.now();
      const options = () => ({ timeoutMs: timeoutMs - (context.io.now() - start) });
      try {
        await client.call(Auth.methods.authEnable, {}, { timeoutMs });
      } catch (error) {
        if (!isKind(error, "RootRoleNotExist")) throw error;
        await client.call(Auth.methods.roleAdd, { name: "root" }, options()).catch((problem: unknown) => {
          if (!isKind(problem, "RoleAlreadyExist")) throw problem;
        });
        await client.call(Auth.methods.userGrantRole, { user: "root", role: "root" }, options());
        await client.call(Auth.methods.authEnable, {}, options());
      }
      context.io.out.write("Authentication Enabled\n");
    });

const authDisable = () =>
  command("disable")
    .summary("Disable authentication")
    .examples("etcdctl --user root auth disable")
    .run(async (context, args) => {
      if (args.length > 0) throw badArgs("auth disable command does not accept any arguments");
      await using connected = await context.connect();
      const { client, timeoutMs } = connected;
      await client.call(Auth.methods.authDisable, {}, { timeoutMs });
      context.io.out.write("Authentication Disabled\n");
    });

const authStatus = () =>
  command("status")
    .readsOnly()
    .summary("Print the authentication status")
    .examples("etcdctl auth status")
    .run(async (context, args) => {
      if (args.length > 0) throw badArgs("auth status command does not accept any arguments");
      await using connected = await context.connect();
      const { client, printer, timeoutMs } = connected;
      printer.print("authStatus", await client.call(Auth.methods.authStatus, {}, { timeoutMs }));
    });

/** Makes a call that changes a user or a role. The simple format prints `message`; others print the response. */
export async function changeAuth<Request>(
  context: CommandContext,
  method: MethodOf<Request, HeaderOnly>,
  request: NoInfer<Request>,
  message: string,
): Promise<void> {
  await using connected = await context.connect();
  const { header } = await connected.client.call(method, request);
  connected.printer.print("authChange", { header, message });
}

import { badArgs } from "@etcd-ts/cli";
import { DowngradeAction, Maintenance } from "@etcd-ts/client/wire";
import { type CommandContext, command } from "../context.ts";

/** A command of etcdctl 3.6, for clusters that go back to the previous minor version. */
export const downgrade = () =>
  command("downgrade", "<subcommand>")
    .group("Cluster", 11)
    .summary("Go back to the previous minor version")
    .examples("etcdctl downgrade validate 3.5", "etcdctl downgrade enable 3.5", "etcdctl endpoint status -w table")
    .extra()
    .subcommands(
      command("validate", "<TARGET_VERSION>")
        .readsOnly()
        .summary("Check whether the cluster can be downgraded")
        .examples("etcdctl downgrade validate 3.5")
        .run((context, args) => request(context, DowngradeAction.Validate, targetVersion(args))),
      command("enable", "<TARGET_VERSION>")
        .summary("Start a downgrade of the cluster")
        .descriptionLines(
          "Wait until `endpoint status -w table` shows the target as the storage version",
          "of all members; then replace them one at a time with members of that version.",
          "3.5 members have no storage version. During a downgrade from 3.5, they",
          "fail to restart until you run `downgrade cancel`.",
        )
        .examples("etcdctl downgrade enable 3.5")
        .run((context, args) => request(context, DowngradeAction.Enable, targetVersion(args))),
      command("cancel")
        .summary("Cancel the downgrade")
        .examples("etcdctl downgrade cancel")
        .run((context) => request(context, DowngradeAction.Cancel, "")),
    );

/** @throws ExitError 128 */
function targetVersion([version, ...surplus]: readonly string[]): string {
  if (version === undefined) throw badArgs("TARGET_VERSION not provided");
  if (surplus.length > 0) throw badArgs("too many arguments");
  if (version === "") throw badArgs("target version not provided");
  return version;
}

async function request(context: CommandContext, action: DowngradeAction, version: string): Promise<void> {
  await using connected = await context.connect({ cluster: "any" });
  const { client, printer, timeoutMs } = connected;
  const response = await client.call(Maintenance.methods.downgrade, { action, version }, { timeoutMs });
  printer.print("downgrade", { ...response, action: context.command.name() });
}

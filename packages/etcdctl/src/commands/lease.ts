import { ERROR, flag, hex16, onlyArgument, parseArgument, parseInt64, saturate } from "@etcd-ts/cli";
import { Lease } from "@etcd-ts/client/wire";
import { command } from "../context.ts";
import { exitWith } from "../errors.ts";
import { BAD_CONNECTION } from "../exit.ts";
import { parseLeaseId } from "../args/lease-id.ts";

export const lease = () =>
  command("lease", "<subcommand>")
    .group("Coordination", 1)
    .summary("Manage leases")
    .examples("etcdctl lease grant 60", "etcdctl put foo bar --lease=694d81417ca7d303")
    .subcommands(leaseGrant(), leaseRevoke(), leaseTimeToLive(), leaseList(), leaseKeepAlive());

const leaseGrant = () =>
  command("grant", "<ttl>")
    .prints("result")
    .summary("Create a lease")
    .examples("etcdctl lease grant 60")
    .run(async (context, args) => {
      const text = onlyArgument(args, "lease grant command needs TTL argument");
      const ttl = parseArgument(
        () => saturate(parseInt64(text, 10)),
        (reason) => `bad TTL (${reason})`,
      );
      await using connected = await context.connect();
      const { client, printer, timeoutMs } = connected;
      const response = await client.call(Lease.methods.leaseGrant, { ttl }, { timeoutMs }).catch((error: unknown) => {
        throw exitWith(ERROR, error, (reason) => `failed to grant lease (${reason})`);
      });
      printer.print("leaseGrant", response);
    });

const leaseRevoke = () =>
  command("revoke", "<leaseID>")
    .summary("Revoke a lease and delete its keys")
    .examples("etcdctl lease revoke 694d81417ca7d303")
    .completes("lease")
    .run(async (context, args) => {
      const text = onlyArgument(args, "lease revoke command needs 1 argument");
      const id = parseLeaseId(text, "lease ID arg");
      await using connected = await context.connect();
      const { client, printer, timeoutMs } = connected;
      const response = await client.call(Lease.methods.leaseRevoke, { id }, { timeoutMs }).catch((error: unknown) => {
        throw exitWith(ERROR, error, (reason) => `failed to revoke lease (${reason})`);
      });
      printer.print("leaseRevoke", { ...response, id });
    });

const leaseTimeToLive = () =>
  command("timetolive", "<leaseID> [options]")
    .readsOnly()
    .summary("Print the remaining time of a lease")
    .examples("etcdctl lease timetolive 694d81417ca7d303 --keys")
    .completes("lease")
    .flags(flag.bool("keys", "also print the attached keys"))
    .run(async (context, args) => {
      const text = onlyArgument(args, "lease timetolive command needs lease ID as argument");
      const id = parseLeaseId(text, "lease ID arg");
      const keys = context.flags.bool("keys");
      await using connected = await context.connect();
      const { client, printer } = connected;
      const response = await client.call(Lease.methods.leaseTimeToLive, { id, keys }).catch((error: unknown) => {
        throw exitWith(BAD_CONNECTION, error);
      });
      printer.print("leaseTimeToLive", { ...response, withKeys: keys });
    });

const leaseList = () =>
  command("list")
    .readsOnly()
    .summary("List all leases")
    .examples("etcdctl lease list")
    .run(async (context) => {
      await using connected = await context.connect();
      const { client, printer } = connected;
      const response = await client.call(Lease.methods.leaseLeases, {}).catch((error: unknown) => {
        throw exitWith(BAD_CONNECTION, error);
      });
      printer.print("leaseList", response);
    });

const leaseKeepAlive = () =>
  command("keep-alive", "[options] <leaseID>")
    .prints("log")
    .summary("Renew a lease until interrupted")
    .examples("etcdctl lease keep-alive 694d81417ca7d303", "etcdctl lease keep-alive --once 694d81417ca7d303")
    .completes("lease")
    .flags(flag.bool("once", "renew the lease once and exit"))
    .run(async (context, args) => {
      const text = onlyArgument(args, "lease keep-alive command needs lease ID as argument");
      const id = parseLeaseId(text, "lease ID arg");
      await using connected = await context.connectFully();
      const { client, printer } = connected;
      try {
        if (context.flags.bool("once")) {
          printer.print("leaseKeepAlive", await client.lease.keepAliveOnce(id));
          return;
        }
        for await (const response of client.lease.keepAlive(id)) printer.print("leaseKeepAlive", response);
      } catch (error) {
        throw exitWith(BAD_CONNECTION, error);
      }
      if (!printer.isTable) printer.note(`lease ${hex16(id)} expired or revoked.\n`);
    });

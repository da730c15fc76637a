// Keeps commands from changing a cluster whose context is read-only or protected.
import { type AnyCommand, badArgs, ERROR, ExitError, type Flags, type Io, shellCommand } from "@etcd-ts/cli";
import { canAsk } from "../args/confirm.ts";
import type { ActiveContext } from "./apply.ts";

/** A command that is missing here counts as a change. `txn` asks for permission itself, once it knows its requests. */
const READING_COMMANDS: ReadonlySet<string> = new Set([
  ...["get", "watch", "history", "export", "txn", "make-mirror", "doctor", "top", "space"],
  ...["endpoint health", "endpoint status", "endpoint hashkv", "member list", "alarm list", "downgrade validate"],
  ...["lease list", "lease timetolive", "auth status", "user get", "user list", "role get", "role list"],
  ...["snapshot save", "backup run"],
]);

/** With one of these flags, a command only reads. */
const READING_FLAGS = ["dry-run", "listen"];

export function onlyReads(command: AnyCommand, flags: Flags): boolean {
  const name = command.fullName.replace(/^etcdctl /, "");
  return READING_COMMANDS.has(name) || READING_FLAGS.some((flag) => command.findFlag(`--${flag}`) && flags.bool(flag));
}

/** @throws ExitError unless the cluster may be changed */
export async function permitChange(active: ActiveContext | undefined, flags: Flags, io: Io): Promise<void> {
  const confirmed = flags.string("confirm");
  if (confirmed !== "" && confirmed !== active?.name) {
    const used = active ? `the context is ${active.title}` : "no context is in use";
    throw badArgs(`nothing was changed: ${shellCommand([`--confirm=${confirmed}`])} is set, but ${used}`);
  }
  if (active === undefined || active.access === "read-write") return;
  const refusal = (reason: string) => new ExitError(ERROR, `nothing was changed: ${reason}`);
  if (active.access === "read-only") throw refusal(`the context ${active.title} is read-only`);
  if (confirmed !== "") return;
  if (!canAsk(io)) {
    throw refusal(`the context ${active.title} is protected; add ${shellCommand([`--confirm=${active.name}`])}`);
  }
  io.err.write(`The context ${active.title} is protected. To change this cluster, type its name: `);
  if ((await io.input.readLine(false)).trim() !== active.name) throw refusal("that is not its name");
}

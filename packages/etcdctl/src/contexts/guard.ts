// Keeps commands from changing a cluster whose context is read-only or protected.
import {
  type AnyCommand,
  badArgs,
  ERROR,
  ExitError,
  type Flags,
  type Io,
  shellCommand,
  terminalText,
} from "@etcd-ts/cli";
import { endpointKey } from "@etcd-ts/client/net";
import { canAsk } from "../args/confirm.ts";
import type { CommandContext } from "../context.ts";
import type { ActiveContext } from "./apply.ts";
import { ACCESS, contextsPath, readContexts } from "./file.ts";

type Guard = Pick<ActiveContext, "name" | "access" | "title">;

/** A command that is missing here counts as a change. `txn` and `make-mirror` ask for permission themselves. */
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
export async function permitChange(active: Guard | undefined, flags: Flags, io: Io): Promise<void> {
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

/**
 * Guards an endpoint that is written to beside the cluster in use. Of the contexts that list it, the one in use
 * decides, or else the one that --confirm names, or else the most permissive.
 * @throws ExitError unless its cluster may be changed
 */
export async function permitChangeAt({ savedContext, flags, io }: CommandContext, endpoint: string): Promise<void> {
  const active = savedContext();
  if (active === undefined) return;
  const guards = [...readContexts(contextsPath(io.env)).byName]
    .filter(([, { endpoints }]) => endpoints.map(endpointKey).includes(endpointKey(endpoint)))
    .map(([name, { access = "read-write" }]): Guard => ({ name, access, title: terminalText(`${name} (${endpoint})`) }))
    .toSorted((a, b) => ACCESS.indexOf(a.access) - ACCESS.indexOf(b.access));
  const named = (wanted: string) => guards.find(({ name }) => name === wanted);
  const guard = named(active.name) ?? named(flags.string("confirm")) ?? guards[0];
  if (guard) await permitChange(guard, flags, io);
}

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
import { canAsk } from "../args/confirm.ts";
import { namesPods, statefulSetsOf } from "../connect/pod-endpoints.ts";
import type { CommandContext } from "../context.ts";
import { type ActiveContext, ignoresContexts } from "./apply.ts";
import { ACCESS, contextsPath, readContexts, type SavedContext } from "./file.ts";
import { isInScope } from "./own-endpoints.ts";

type Guard = Pick<ActiveContext, "name" | "access" | "title">;
type Invocation = Pick<CommandContext, "savedContext" | "kubeScope" | "flags" | "io">;

export const onlyReads = (command: AnyCommand, flags: Flags): boolean =>
  command.isReadOnly || command.readOnlyFlags.some((flag) => command.findFlag(`--${flag}`) && flags.bool(flag));

/** @throws ExitError unless the cluster may be changed */
export async function permitChange(active: Guard | undefined, flags: Flags, io: Io): Promise<void> {
  const confirmed = flags.string("confirm");
  // An empty value is most often an unset variable. Its only use is to override ETCDCTL_CONFIRM.
  if (flags.changed("confirm") && confirmed === "" && !io.env["ETCDCTL_CONFIRM"]) {
    throw badArgs("nothing was changed: --confirm is empty; give it the name of the context, or leave it out");
  }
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

/** Applies the guard of the cluster that the command's endpoints reach. @throws ExitError */
export async function permitChangeInUse(
  invocation: Invocation,
  endpoints: () => Promise<readonly string[]>,
): Promise<void> {
  const { savedContext, flags, io } = invocation;
  const active = savedContext();
  // A command such as txn may have begun as a reader, without the file.
  if (!active && !ignoresContexts(flags)) readContexts(contextsPath(io.env));
  if (active?.isOutOfScope) return permitChange(await guardAt(invocation, await endpoints()), flags, io);
  // The endpoints of a flag or a variable may be those of another context. One --confirm can name only one of the two.
  const other = active?.hasOwnEndpoints === false ? await guardAt(invocation, await endpoints()) : undefined;
  const isOtherGuard = other !== undefined && other.name !== active?.name && other.access !== "read-write";
  await permitChange(isOtherGuard && active?.access !== "read-only" ? other : active, flags, io);
}

/** Returns whether any guard can apply to another cluster than the one in use. */
export const hasGuards = ({ flags, io }: Invocation): boolean =>
  !ignoresContexts(flags) &&
  [...readContexts(contextsPath(io.env)).byName.values()].some(({ access = "read-write" }) => access !== "read-write");

/**
 * Returns the guard of a cluster that the context in use may not describe. Of the contexts that list one of its
 * addresses, the one in use decides, or else the one that --confirm names, or else the most permissive.
 */
export async function guardAt(
  { savedContext, kubeScope, flags, io }: Invocation,
  addresses: readonly string[],
): Promise<Guard | undefined> {
  const active = savedContext();
  if (ignoresContexts(flags)) return undefined;
  const { isSameAddress } = await import("./same-cluster.ts");
  const listsAny = async (saved: SavedContext): Promise<boolean> => {
    const scope = namesPods(addresses) ? kubeScope() : undefined;
    const sets = statefulSetsOf(saved.endpoints);
    if (scope) return isInScope(saved, scope) && statefulSetsOf(addresses).some((set) => sets.includes(set));
    const pairs = saved.endpoints.flatMap((own) => addresses.map((address) => isSameAddress(own, address)));
    return (await Promise.all(pairs)).includes(true);
  };
  const matching = [...readContexts(contextsPath(io.env)).byName].map(async ([name, saved]): Promise<Guard[]> => {
    const { access = "read-write" } = saved;
    if (!(await listsAny(saved))) return [];
    return [{ name, access, title: terminalText(`${name} (${addresses[0]})`) }];
  });
  const guards = (await Promise.all(matching))
    .flat()
    .sort((a, b) => ACCESS.indexOf(a.access) - ACCESS.indexOf(b.access));
  const named = (wanted: string | undefined) => guards.find(({ name }) => name === wanted);
  return named(active?.name) ?? named(flags.string("confirm")) ?? guards[0];
}

// Gives the values of a saved context to the flags that the command line and the environment have not set.
import { type Flags, type Io, terminalText } from "@etcd-ts/cli";
import type { CommandContext } from "../context.ts";
import { type Access, type Contexts, contextNamed, contextsPath, readContexts, UnreachableError } from "./file.ts";

/** The saved context that a command uses. */
export interface ActiveContext {
  readonly name: string;
  readonly access: Access;
  /** The name, and the endpoints that the command really uses; safe for a terminal. */
  readonly title: string;
  /** No flag or variable has replaced its endpoints. */
  readonly hasOwnEndpoints: boolean;
}

/** A saved value also yields to these flags: the password of one user must not be sent for another. */
const RIVALS: Readonly<Record<string, readonly string[]>> = { "password-file": ["user", "password"] };

/** Returns whether `--context=` has turned off all contexts, and with them their guards. */
export const ignoresContexts = (flags: Flags): boolean => flags.changed("context") && flags.string("context") === "";

/**
 * Call after the environment has been applied.
 * @param isReading no guard applies to the command, so it may go on if the file is out of reach
 * @throws ExitError 128
 */
export function applySavedContext(flags: Flags, io: Io, isReading = false): ActiveContext | undefined {
  if (ignoresContexts(flags)) return undefined;
  const isChosen = flags.changed("context");
  let contexts: Contexts;
  try {
    contexts = readContexts(contextsPath(io.env));
  } catch (error) {
    if (!(error instanceof UnreachableError) || isChosen || !isReading) throw error;
    io.err.write(`Warning: ${error.message}\n`);
    return undefined;
  }
  const name = isChosen ? flags.string("context") : contexts.current;
  if (name === undefined) return undefined;
  const { access = "read-write", ...values } = contextNamed(contexts, name);
  const applied = Object.entries(values).filter(
    ([flag]) => ![flag, ...(RIVALS[flag] ?? [])].some((each) => flags.changed(each)),
  );
  const hasOwnEndpoints = !flags.changed("endpoints") && flags.string("discovery-srv") === "";
  for (const [flag, value] of applied) flags.setFromEnvironment(flag, String(value));
  const endpoints = flags.string("discovery-srv") || flags.list("endpoints").join(",");
  // A variable is easily forgotten, and the user would believe to be on the cluster of the context.
  if (io.env["ETCDCTL_ENDPOINTS"] && endpoints !== String(values.endpoints)) {
    io.err.write(`Warning: ETCDCTL_ENDPOINTS replaces the endpoints of the context ${terminalText(name)}\n`);
  }
  return { name, access, title: terminalText(`${name} (${endpoints})`), hasOwnEndpoints };
}

/** Returns the first words of a command for pasting, which reaches this cluster whichever context is current then. */
export function programWords({ savedContext, flags }: Pick<CommandContext, "savedContext" | "flags">): string[] {
  const name = savedContext()?.name ?? (flags.changed("context") ? "" : undefined);
  return name === undefined ? ["etcdctl"] : ["etcdctl", `--context=${name}`];
}

// Gives the values of a saved context to the flags that the command line and the environment have not set.
import path from "node:path";
import { type Flags, type Io, terminalText } from "@etcd-ts/cli";
import type { CommandContext } from "../context.ts";
import { type Access, type Contexts, contextNamed, contextsPath, readContexts, UnreachableError } from "./file.ts";

/** The saved context that a command uses. */
export interface ActiveContext {
  readonly name: string;
  readonly access: Access;
  /** The name, and the endpoints that the command really uses; safe for a terminal. */
  readonly title: string;
  /** No flag has replaced its endpoints, and no variable has replaced them with others. */
  readonly hasOwnEndpoints: boolean;
  /** The flags that have their values from it. */
  readonly applied: readonly string[];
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
  for (const [flag, value] of applied) flags.setFromEnvironment(flag, String(value));
  const endpoints = (): string => flags.string("discovery-srv") || flags.list("endpoints").join(",");
  // A variable is easily forgotten, and the user would believe to be on the cluster of the context.
  if (io.env["ETCDCTL_ENDPOINTS"] && flags.list("endpoints").join(",") !== String(values.endpoints)) {
    io.err.write(`Warning: ETCDCTL_ENDPOINTS replaces the endpoints of the context ${terminalText(name)}\n`);
  }
  return {
    name,
    access,
    applied: applied.map(([flag]) => flag),
    // These two change if ETCDCTL_DISCOVERY_SRV has to yield.
    get title() {
      return terminalText(`${name} (${endpoints()})`);
    },
    get hasOwnEndpoints() {
      return !flags.isTyped("endpoints") && endpoints() === String(values.endpoints);
    },
  };
}

const FILE_FLAGS = ["cacert", "cert", "key", "password-file"];
const CONNECTION_FLAGS = ["insecure-transport", "insecure-skip-tls-verify", "user", ...FILE_FLAGS];
const DISCOVERY_FLAGS = ["discovery-srv", "discovery-srv-name", "insecure-discovery"];

/**
 * Returns the first words of a command for pasting, without any password. They always name the endpoints: another shell
 * may have another current context, or ETCDCTL_ENDPOINTS. A variable with other endpoints then makes the command fail.
 * @param isEtcdChange the command is one of etcd's and changes the cluster. Only an empty flag makes it refuse ETCDCTL_DISCOVERY_SRV.
 */
export function programWords(
  { savedContext, flags }: Pick<CommandContext, "savedContext" | "flags">,
  { isEtcdChange = false } = {},
): string[] {
  const active = savedContext();
  const isDiscovered = flags.string("discovery-srv") !== "";
  const isGiven = (name: string): boolean => flags.changed(name) && !active?.applied.includes(name);
  const textOf = (name: string): string | undefined => {
    const text = name === "endpoints" ? flags.list(name).join(",") : flags.text(name);
    // A flag must repeat its variable exactly, or the command fails in this shell.
    if (!flags.isTyped(name)) return name === "user" && text.includes(":") ? undefined : text;
    if (name === "user") return flags.string("password") || flags.string("password-file") ? text : text.split(":")[0];
    if (!FILE_FLAGS.includes(name) || text === "") return text;
    return /^(-$|\/dev\/|\/proc\/)/.test(text) ? undefined : path.resolve(text);
  };
  const names = [
    ...(isDiscovered ? DISCOVERY_FLAGS.filter(isGiven) : ["endpoints"]),
    ...CONNECTION_FLAGS.filter(isGiven),
  ].filter((name) => textOf(name) !== undefined);
  // Only with --context may a flag repeat its variable.
  const needsContext = flags.changed("context") || names.some((name) => isGiven(name) && !flags.isTyped(name));
  const context = active || needsContext ? [`--context=${active?.name ?? ""}`] : [];
  const noDiscovery = isEtcdChange && !isDiscovered && context.length === 0 ? ["--discovery-srv="] : [];
  return ["etcdctl", ...context, ...names.map((name) => `--${name}=${textOf(name)}`), ...noDiscovery];
}

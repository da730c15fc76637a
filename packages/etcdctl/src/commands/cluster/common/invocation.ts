// Builds each cluster command that the tools print, from the command that the user typed.
import type { Flag } from "@etcd-ts/cli";
import type { CommandContext } from "../../../context.ts";
import { flagsToRepeat } from "../../../hosts/cluster-access.ts";
import type { Operand } from "../../../hosts/machine.ts";

export type ClusterCommand = "doctor" | "recover" | "restore" | "restart" | "defrag" | "join" | "unblock";

/** The operands of the typed command. */
export interface TypedOperands {
  /** Empty if there is no DATA_DIR. */
  readonly dataDir: string;
  readonly hosts: readonly Operand[];
  /** Of a restore: its file, and the flags after `--`. */
  readonly snapshot?: string | undefined;
  readonly restoreFlags?: readonly string[] | undefined;
}

/** What a printed command has in the place of the typed one's. */
export interface Changes {
  readonly command?: ClusterCommand;
  readonly hosts?: readonly Pick<Operand, "text" | "address">[];
  /** Also replaces the directory of each HOST:/DIR. */
  readonly dataDir?: string;
  /** Each has the form `--NAME` or `--NAME=VALUE`. */
  readonly flags?: readonly string[];
  readonly globalFlags?: readonly string[];
  readonly endpoints?: readonly string[];
  readonly snapshot?: string;
  /** Added to those after `--`. */
  readonly restoreFlags?: readonly string[];
}

const nameOf = (flag: string): string => flag.replace(/^--([^=]*).*/s, "$1");

const isAmong = (flag: string, flags: readonly string[]): boolean => flags.map(nameOf).includes(nameOf(flag));

/** A list is read as CSV. */
const listItem = (text: string): string => (/[",]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text);

export class Invocation {
  readonly #context: CommandContext;
  readonly #typed: TypedOperands;

  constructor(context: CommandContext, typed: TypedOperands) {
    this.#context = context;
    this.#typed = typed;
  }

  /** Returns the words of the typed command with these changes. They never include --yes, an output format or a password. */
  with(changes: Changes = {}): string[] {
    const typed = this.#typed;
    const {
      command = this.#context.command.name(),
      hosts = typed.hosts,
      dataDir = typed.dataDir,
      flags = [],
    } = changes;
    const { flags: values } = this.#context;
    const isRepeated = (flag: string): boolean =>
      !isAmong(flag, flags) &&
      (nameOf(flag) !== "from" || hosts.some(({ address }) => address === values.string("from")));
    const restoreFlags = command === "restore" ? [...(typed.restoreFlags ?? []), ...(changes.restoreFlags ?? [])] : [];

    return [
      ...this.#program(changes),
      "cluster",
      command,
      ...this.#flagsFor(command).filter(isRepeated),
      ...flags,
      ...(command === "restore" ? [changes.snapshot ?? typed.snapshot ?? "SNAPSHOT"] : []),
      ...(dataDir === "" ? [] : [dataDir]),
      ...hosts.map(({ text }) => (changes.dataDir === undefined ? text : text.replace(/:\/.*/s, ""))),
      ...(restoreFlags.length > 0 ? ["--", ...restoreFlags] : []),
    ];
  }

  /** Returns the typed flags that decide what the command does. */
  get ownFlags(): string[] {
    return this.#flagsFor(this.#context.command.name());
  }

  /** Returns the words of another command of etcdctl. */
  etcdctl(args: readonly string[], endpoints?: readonly string[]): string[] {
    return [...this.#program(endpoints ? { endpoints } : {}), ...args];
  }

  #program({ globalFlags = [], endpoints }: Changes): string[] {
    const { io, savedContext } = this.#context;
    const saved = savedContext();
    // Only a context that is typed sends its login to endpoints that it does not list.
    const route = endpoints ? [...(saved ? [`--context=${saved.name}`] : []), `--endpoints=${endpoints}`] : [];
    const given = [...route, ...globalFlags];
    const replaced = [...given, ...(endpoints ? ["--discovery-srv"] : [])];
    // It is an error to set both a flag and its variable.
    const variables = given
      .filter((flag) => nameOf(flag) !== "context")
      .map((flag) => `ETCDCTL_${nameOf(flag).toUpperCase()}`);
    const unset = variables.flatMap((name) => (io.env[name] ? ["-u", name] : []));
    const words = ["etcdctl", ...flagsToRepeat(this.#context).filter((flag) => !isAmong(flag, replaced)), ...given];
    return unset.length > 0 ? ["env", ...unset, ...words] : words;
  }

  /** Returns the typed command's own flags, as far as the printed command takes them. */
  #flagsFor(name: string): string[] {
    const { command, flags } = this.#context;
    const taken = command.parent?.commands.find((each) => each.name() === name)?.options ?? [];
    const wordsOf = (flag: Flag): string[] => {
      const name = flag.name();
      if (flag.type === "bool") return flags.bool(name) ? [`--${name}`] : [];
      if (flag.type === "strings") return flags.list(name).map((item) => `--${name}=${listItem(item)}`);
      return [`--${name}=${flags.text(name)}`];
    };
    return command.localFlags
      .filter((flag) => !["yes", "help"].includes(flag.name()) && flags.isTyped(flag.name()))
      .filter((flag) => taken.some((each) => each.name() === flag.name()))
      .flatMap(wordsOf);
  }
}

// A commander command that parses its command line like Go's cobra and pflag, since scripts depend on that grammar:
// flags and arguments may be mixed, flags may precede the subcommand's name, unambiguous prefixes of names are
// accepted, and every error has pflag's text. The command tree, option values, dispatch and actions are commander's
// own.
import { Command as CommanderCommand } from "commander";
import { hideSecretArguments } from "@etcd-ts/formats/secrets";
import { editDistance } from "./edit-distance.ts";
import { badArgs } from "./exit.ts";
import { type Flag, flag as flagOf } from "./flag.ts";
import { type AnyFlag, Flags } from "./flags.ts";
import type { OutputKind } from "./io.ts";
import { looksLikeAddress, strayAddressError } from "./stray-address.ts";
import { toBytes } from "@etcd-ts/formats/go/bytes";
import { quote, quoteRune } from "@etcd-ts/formats/go/quote";
import { ParseError } from "@etcd-ts/formats/go/strconv";

/** What word processors and web pages make of a hyphen. */
const DASHES = /[\u2010-\u2015\u2212\ufe58\ufe63\uff0d]/g;

/** An error in the flags, with pflag's message. */
export class FlagError extends Error {
  override readonly name = "FlagError";
  readonly command: AnyCommand;
  /** Names of the required flags that are not set. */
  readonly missing: readonly string[];

  constructor(message: string, command: AnyCommand, missing: readonly string[] = []) {
    super(message);
    this.command = command;
    this.missing = missing;
  }
}

/** The first word is not a command; the message is cobra's. */
export class UnknownCommandError extends Error {
  override readonly name = "UnknownCommandError";
  readonly typed: string;

  constructor(message: string, typed: string) {
    super(message);
    this.typed = typed;
  }
}

/** Functions that a program supplies to its commands. */
export interface Program<Context> {
  contextOf(command: Command<Context>, flags: Flags): Context;
  /** Called for `--help` and for a command that only groups others. */
  showHelp(command: Command<Context>): void | Promise<void>;
}

// biome-ignore lint/suspicious/noExplicitAny: a command of any program
export type AnyCommand = Command<any>;

/** The context of a command's action, with the names and types of the command's flags. */
type WithFlags<Context, Known extends Flag> = Context extends { readonly flags: Flags }
  ? Omit<Context, "flags"> & { readonly flags: Flags<Known> }
  : Context;

/** @template Known union of the flags that the action may read; `flags()` adds to it */
export class Command<Context, Known extends Flag = AnyFlag> extends CommanderCommand {
  declare readonly commands: readonly Command<Context>[];
  declare readonly options: readonly Flag[];
  declare parent: Command<Context> | null;
  /** The part of the usage line after the name. */
  readonly synopsis: string;
  /** Example command lines for the help. */
  exampleLines: readonly string[] = [];
  /** Kinds of the positional arguments, for completion; `file` completes file names. */
  argumentKinds: readonly string[] = [];
  /** Names that other tools have for this command. They lead to a suggestion, and never run it. */
  otherNames: readonly string[] = [];
  /** True if etcd's own tool lacks this command. Help lists it separately; an ambiguous prefix never selects it. */
  isExtra = false;
  positionInGroup = Number.MAX_SAFE_INTEGER;
  /** True if a read-only context permits the command. Any other command counts as a change. */
  isReadOnly = false;
  /** With one of these flags, the command only reads. */
  readOnlyFlags: readonly string[] = ["dry-run"];
  /** True if the command gains nothing from a client that starts quickly, and so gets the full client library. */
  isLongJob = false;
  #output: OutputKind | ((flags: Flags, args: readonly string[]) => OutputKind) | undefined;
  /** The arguments before `--`. */
  #argsAmongFlags: readonly string[] = [];
  /** By flag: the number of arguments before its last use. */
  readonly #flagPositions = new Map<string, number>();
  /** The positions of the arguments `true` that directly follow a boolean flag. A `false` there would mean the opposite of what happens. */
  readonly #strayTrues = new Set<number>();
  #rangeAt: number | undefined;
  /** For a deprecated command, what to use instead. The help does not list deprecated commands. */
  deprecation: string | undefined;
  /** Flags that are accepted, but not listed. The action warns that they have no effect. */
  ignoredFlags: readonly Flag[] = [];
  /** False for a command that only groups others. */
  isRunnable = false;
  /** Set on the root command. */
  program: Program<Context> | undefined;

  constructor(name: string, synopsis = "[flags]") {
    super(name);
    this.synopsis = synopsis;
    this.helpOption(false).helpCommand(false);
    this.addOption(flagOf.bool("help", `help for ${name}`, { short: "h" }));
    // Commands check their own arguments, because etcd has a specific text for each error.
    this.allowExcessArguments().allowUnknownOption();
    this.action(() => this.path[0]?.program?.showHelp(this));
  }

  descriptionLines(...lines: readonly string[]): this {
    return this.description(lines.join("\n"));
  }

  examples(...lines: readonly string[]): this {
    this.exampleLines = lines;
    return this;
  }

  suggestedFor(...names: readonly string[]): this {
    this.otherNames = names;
    return this;
  }

  completes(...kinds: readonly string[]): this {
    this.argumentKinds = kinds;
    return this;
  }

  /** Declares that the operand at this position is a key, and that the next one is the end of its range. */
  takesRangeAt(position: number): this {
    this.#rangeAt = position;
    return this;
  }

  flags<Added extends readonly Flag[]>(...flags: Added): Command<Context, Known | Added[number]> {
    for (const each of flags) this.addOption(each);
    return this as Command<Context>;
  }

  /** Keeps command lines working that a release accepted, although these flags mean nothing to the command. */
  ignores(...flags: readonly Flag[]): this {
    this.ignoredFlags = flags;
    return this;
  }

  /** Adds subcommands. They inherit the flags of the program, and those with `isInherited`. */
  subcommands(...commands: readonly Command<Context>[]): this {
    for (const each of commands) this.addCommand(each);
    return this;
  }

  extra(): this {
    this.isExtra = true;
    return this;
  }

  /** Lists the command under this title in the help on a terminal. Commands without a position come last. */
  group(title: string, position = this.positionInGroup): this {
    this.positionInGroup = position;
    return this.helpGroup(title);
  }

  readsOnly(): this {
    this.isReadOnly = true;
    return this;
  }

  readsOnlyWith(flag: string): this {
    this.readOnlyFlags = [...this.readOnlyFlags, flag];
    return this;
  }

  longJob(): this {
    this.isLongJob = true;
    return this;
  }

  /** Declares what the output is. Without this, it is a result until the command connects to change a cluster. */
  prints(kind: OutputKind | ((flags: Flags, args: readonly string[]) => OutputKind)): this {
    this.#output = kind;
    return this;
  }

  /** Returns what {@link prints} has declared. The output of a dry run is always its result. */
  outputKind(flags: Flags): OutputKind | undefined {
    if (this.findFlag("--dry-run") && flags.bool("dry-run")) return "result";
    return typeof this.#output === "function" ? this.#output(flags, this.args) : this.#output;
  }

  /** @param advice the replacement */
  deprecated(advice: string): this {
    this.deprecation = advice;
    return this;
  }

  run(run: (context: WithFlags<Context, Known>, args: readonly string[]) => void | Promise<void>): this {
    this.isRunnable = true;
    return this.action(() => {
      const program = this.path[0]?.program;
      if (!program) throw new Error(`${this.fullName} belongs to no program`);
      const flags = new Flags(this);
      if (flags.bool("help")) return program.showHelp(this);
      this.refuseMisspeltFlag();
      this.#refuseAddress();
      this.requireFlags(this.options.filter(({ isRequired }) => isRequired).map((each) => each.name()));
      return run(program.contextOf(this, flags) as WithFlags<Context, Known>, this.args);
    });
  }

  /** @throws FlagError unless all of these flags are set */
  requireFlags(names: readonly string[]): void {
    const flags = new Flags(this);
    const missing = names.filter((name) => !flags.changed(name));
    if (missing.length === 0) return;
    const quoted = missing.map((name) => `"${name}"`).toSorted();
    throw new FlagError(`required flag(s) ${quoted.join(", ")} not set`, this, missing);
  }

  /** Returns the flag that a word spells with other dashes than hyphens, or with none. */
  flagSpeltBy(word: string): Flag | undefined {
    const plain = word.replace(/=.*/s, "").replace(DASHES, "-").trim();
    return (this.findFlag(plain.replace(/^-*/, "--")) ?? this.findFlag(plain))?.flag;
  }

  /**
   * As in etcd's tools, a stray word is ignored or taken as an operand. That must not turn a dry run into a real one, or
   * one key into a range of nearly all. Call it after {@link readFlags} for a line that {@link run} does not get.
   * @throws ExitError 128
   */
  refuseMisspeltFlag(): void {
    for (const word of this.#suspectWords()) {
      const meant = this.flagSpeltBy(word)?.long;
      if (meant === undefined) continue;
      // The value may be a password.
      const question = `unexpected argument ${quote(word.replace(/=.*/s, ""))}: did you mean the flag ${meant}?`;
      if (/^\s/.test(word))
        throw badArgs(`${question} It begins with a space`, `${meant}, without the space before it`);
      throw badArgs(question, `${meant}, with two plain hyphens`);
    }
  }

  /** If an address were ignored, the command would act on another member. @throws ExitError 128 */
  #refuseAddress(): void {
    if (this.#hasOperands || !this.findFlag("--endpoints")) return;
    const address = this.args.find(looksLikeAddress);
    if (address !== undefined) throw strayAddressError(address);
  }

  get #hasOperands(): boolean {
    return this.synopsis.replace(/\[(?:options|flags)\]/g, "").trim() !== "";
  }

  /** Operands can be any data. They count only with a leading dash, before `--`, and in a range or beside a dry run. */
  #suspectWords(): readonly string[] {
    if (!this.#hasOperands) return this.args;

    const hasDash = (word: string): boolean => word.replace(DASHES, "-").trim().startsWith("-");
    if (this.findFlag("--dry-run")) return this.#argsAmongFlags.filter(hasDash);
    const range = this.#rangeAt === undefined ? [] : this.#argsAmongFlags.slice(this.#rangeAt, this.#rangeAt + 2);
    return range.length === 2 ? range.filter(hasDash) : [];
  }

  /** The commands from the root to this one. */
  get path(): readonly Command<Context>[] {
    return this.parent ? [...this.parent.path, this] : [this];
  }

  /** For example `etcdctl lease grant`. */
  get fullName(): string {
    return this.path.map((command) => command.name()).join(" ");
  }

  /** Flags that the parent commands hand down. */
  get inheritedFlags(): readonly Flag[] {
    return this.path.slice(0, -1).flatMap((owner) => owner.#handedDown);
  }

  /** The command's own flags and those of its group, without the global ones. */
  get localFlags(): readonly Flag[] {
    return this.path.slice(1).flatMap((owner) => (owner === this ? this.options : owner.#handedDown));
  }

  get #handedDown(): readonly Flag[] {
    return this.options.filter((each) => (this.parent ? each.isInherited : each.name() !== "help"));
  }

  /** The leaf commands of the tree that starts at this command. */
  get leaves(): readonly Command<Context>[] {
    return this.commands.length === 0 ? [this] : this.commands.flatMap(({ leaves }) => leaves);
  }

  /** Finds a flag by `--name` or `-n` among the command's own and inherited flags. */
  findFlag(word: string): { readonly owner: Command<Context>; readonly flag: Flag } | undefined {
    for (const owner of this.path.toReversed()) {
      const flags = owner === this ? [...this.options, ...this.ignoredFlags] : owner.#handedDown;
      const found = flags.find(({ long, short, alias }) => long === word || short === word || alias === word);
      if (found) return { owner, flag: found };
    }
    return undefined;
  }

  /** Returns the subcommands with a name similar to `typed`, the most similar first. */
  similar(typed: string): readonly string[] {
    const lower = typed.toLowerCase();
    return this.commands
      .map((command) => ({ name: command.name(), distance: editDistance(command.name(), lower) }))
      .filter(({ name, distance }) => distance <= 2 || name.startsWith(lower))
      .sort((a, b) => a.distance - b.distance)
      .map(({ name }) => name);
  }

  /**
   * Finds the command that a command line names; `rest` is the command line without the words of that name.
   * @throws UnknownCommandError
   */
  resolve(argv: readonly string[]): { readonly command: Command<Context>; readonly rest: readonly string[] } {
    const at = this.commands.length > 0 ? this.#firstWord(argv) : -1;
    const word = argv[at];
    if (word === undefined) return { command: this, rest: argv };
    const next = this.#startingWith(word);
    if (next) return next.resolve(argv.toSpliced(at, 1));
    if (this.parent) return { command: this, rest: argv };
    const names = this.similar(word);
    const hint = names.length === 0 ? "" : `\n\nDid you mean this?\n${names.map((name) => `\t${name}\n`).join("")}`;
    throw new UnknownCommandError(`unknown command ${quote(word)} for ${quote(this.name())}${hint}`, word);
  }

  /** Called by commander at each level: returns the next subcommand's name and its arguments, or parses the flags. */
  override parseOptions(argv: readonly string[]): { operands: string[]; unknown: string[] } {
    const { command, rest } = this.resolve(argv);
    const [next, ...further] = command.path.slice(this.path.length).map((each) => each.name());
    if (next !== undefined) return { operands: [next], unknown: [...further, ...rest] };
    return { operands: [], unknown: this.readFlags(rest) };
  }

  /** Stores the values of the flags and returns the other words. @throws FlagError */
  readFlags(argv: readonly string[]): string[] {
    // Reversed, because shift() takes linear time on the millions of words that a line of `txn` can have.
    const rest = argv.toReversed();
    const args: string[] = [];
    this.#argsAmongFlags = args;
    this.#strayTrues.clear();
    for (let word = rest.pop(); word !== undefined; word = rest.pop()) {
      if (word === "--") return [...args, ...rest.reverse()];
      if (word.startsWith("--")) this.#readLong(word, rest);
      else if (word.startsWith("-") && word.length > 1) this.#readShort(word.slice(1), rest);
      else args.push(word);
    }
    return args;
  }

  /** Returns how many arguments precede the last use of a flag; 0 if it was not typed. */
  argumentsBefore(name: string): number {
    return this.#flagPositions.get(name) ?? 0;
  }

  /** Returns whether an argument only repeats the value of a boolean flag, as in `--prev-kv true`. */
  isStrayTrue(position: number): boolean {
    return this.#strayTrues.has(position);
  }

  /** Returns the word of a command line that would name a subcommand. */
  commandWord(argv: readonly string[]): string | undefined {
    return argv[this.#firstWord(argv)];
  }

  /** Returns the index of the first word that is neither a flag nor a flag's value; -1 if there is none. */
  #firstWord(argv: readonly string[]): number {
    for (let i = 0; i < argv.length; i++) {
      const word = argv[i] as string;
      if (word === "--") return -1;
      if (!word.startsWith("-")) {
        if (word !== "") return i;
      } else if (!word.includes("=") && (word.startsWith("--") || word.length === 2)) {
        // cobra has not defined --help at this point and takes the next word as its value.
        const found = this.findFlag(word)?.flag;
        if (found?.type !== "bool" || found.name() === "help") i++;
      }
    }
    return -1;
  }

  #startingWith(word: string): Command<Context> | undefined {
    const found = this.commands.filter((command) => command.name().startsWith(word));
    const exact = found.find((command) => command.name() === word);
    if (exact || found.length === 1) return exact ?? found[0];
    const original = found.filter(({ isExtra }) => !isExtra);
    return original.length === 1 ? original[0] : undefined;
  }

  #readLong(word: string, rest: string[]): void {
    const [, name = "", value] = /^(--[^-=][^=]*)(?:=(.*))?$/s.exec(word) ?? [];
    if (name === "") throw new FlagError(`bad flag syntax: ${hideSecretArguments([word])[0]}`, this);
    const found = this.findFlag(name);
    if (!found) throw new FlagError(`unknown flag: ${name}`, this);
    if (value === undefined && found.flag.type === "bool" && /^true$/i.test(rest.at(-1) ?? ""))
      this.#strayTrues.add(this.#argsAmongFlags.length);
    const text = value ?? (found.flag.type === "bool" ? "true" : rest.pop());
    if (text === undefined) throw new FlagError(`flag needs an argument: ${word}`, this);
    this.#set(found, text);
  }

  /** Parses `-abc`, `-wjson`, `-w=json` or `-w json`. */
  #readShort(word: string, rest: string[]): void {
    for (let letters = word; letters !== "";) {
      const letter = String.fromCodePoint(letters.codePointAt(0) as number);
      const after = letters.slice(letter.length);
      const found = this.findFlag(`-${letter}`);
      if (!found) {
        // pflag works on bytes and prints the first byte of a multi-byte character.
        const byte = String.fromCharCode(toBytes(letter)[0] as number);
        throw new FlagError(
          `unknown shorthand flag: ${quoteRune(byte)} in ${hideSecretArguments([`-${letters}`])[0]}`,
          this,
        );
      }
      const hasValue = after.length > 1 && after.startsWith("=");
      if (found.flag.type === "bool" && !hasValue) {
        this.#set(found, "true");
        letters = after;
        continue;
      }
      const text = hasValue ? after.slice(1) : after !== "" ? after : rest.pop();
      if (text === undefined)
        throw new FlagError(
          `flag needs an argument: ${quoteRune(letter)} in ${hideSecretArguments([`-${letters}`])[0]}`,
          this,
        );
      this.#set(found, text);
      return;
    }
  }

  #set({ owner, flag }: { readonly owner: Command<Context>; readonly flag: Flag }, text: string): void {
    const name = flag.attributeName();
    this.#flagPositions.set(name, this.#argsAmongFlags.length);
    if (flag.needsValue && text.trim() === "") throw badArgs(`--${name} is empty: give it a value, or leave it out`);
    // Repeating a list flag appends to it; the first use replaces the default.
    const isFirst = owner.getOptionValueSource(name) === "default";
    if (flag.isSingle && !isFirst && text !== owner.getOptionValue(name)) {
      throw badArgs(`--${name} takes one value: run the command once for each`);
    }
    try {
      owner.setOptionValueWithSource(name, flag.parse(text, isFirst ? undefined : owner.getOptionValue(name)), "cli");
    } catch (error) {
      if (!(error instanceof ParseError)) throw error;
      const label = [flag.short, flag.long].filter(Boolean).join(", ");
      throw new FlagError(`invalid argument ${quote(text)} for ${quote(label)} flag: ${error.message}`, this);
    }
  }
}

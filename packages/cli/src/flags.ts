// The flag values of a command, including inherited flags.
import type { AnyCommand } from "./command.ts";
import type { Flag, FlagType, FlagValue } from "./flag.ts";
import { formatDuration, ParseError, saturate } from "@etcd-ts/formats/go/strconv";

/** Stands for flags that are not known when compiling, so that any name is accepted. */
// biome-ignore lint/suspicious/noExplicitAny: only `any` is assignable in both directions
export type AnyFlag = any;

/** The names of those flags in the union `Known` that have one of these types. */
type NameOf<Known, Wanted extends FlagType = FlagType> =
  Known extends Flag<infer Name, infer Type> ? (Type extends Wanted ? Name : never) : never;

type Integer = "int" | "int64" | "uint" | "uint32" | "uint64" | "duration";

/** @template Known union of the command's flags: reading another name, or with another type, does not compile */
export class Flags<Known extends Flag = AnyFlag> {
  readonly #command: AnyCommand;

  constructor(command: AnyCommand) {
    this.#command = command;
  }

  /** Returns whether the flag was set on the command line or in the environment. */
  changed(name: NameOf<Known>): boolean {
    return this.#find(name).owner.getOptionValueSource(name) !== "default";
  }

  /** Returns whether the flag was set on the command line. */
  isTyped(name: NameOf<Known>): boolean {
    return this.#find(name).owner.getOptionValueSource(name) === "cli";
  }

  /** Returns whether an argument only repeats the value of a boolean flag, as in `--prev-kv true`. */
  isStrayTrue(position: number): boolean {
    return this.#command.isStrayTrue(position);
  }

  bool(name: NameOf<Known, "bool">): boolean {
    return this.#value(name) as boolean;
  }

  string(name: NameOf<Known, "string">): string {
    return this.#value(name) as string;
  }

  list(name: NameOf<Known, "strings">): readonly string[] {
    return this.#value(name) as readonly string[];
  }

  /** Returns an integer flag with full 64-bit precision. */
  bigint(name: NameOf<Known, Integer>): bigint {
    return this.#value(name) as bigint;
  }

  /** Returns an integer flag, saturated at +-(2^53 - 1). */
  number(name: NameOf<Known, Integer>): number {
    return saturate(this.bigint(name));
  }

  /** Returns a duration flag in milliseconds. */
  milliseconds(name: NameOf<Known, "duration">): number {
    return Number(this.#value(name)) / 1e6;
  }

  /** Returns the value as Go prints it. */
  text(name: NameOf<Known>): string {
    const value = this.#value(name);
    if (Array.isArray(value)) return `[${value.join(",")}]`;
    return this.#find(name).flag.type === "duration" ? formatDuration(value as bigint) : String(value);
  }

  /** Sets a flag from an environment variable. An invalid value is ignored, except that it sets a bool to false. */
  setFromEnvironment(name: string, text: string): void {
    const { owner, flag } = this.#find(name);
    try {
      owner.setOptionValueWithSource(name, flag.parse(text, undefined), "env");
    } catch (error) {
      if (!(error instanceof ParseError)) throw error;
      if (flag.type === "bool") owner.setOptionValueWithSource(name, false, "default");
    }
  }

  /** Gives a flag its default, or another value that does not count as set. */
  reset(name: string, text?: string): void {
    const { owner, flag } = this.#find(name);
    owner.setOptionValueWithSource(name, flag.parse(text ?? flag.defaultText, undefined), "default");
  }

  #value(name: string): FlagValue {
    return this.#find(name).owner.getOptionValue(name) as FlagValue;
  }

  #find(name: string): { readonly owner: AnyCommand; readonly flag: Flag } {
    const found = this.#command.findFlag(`--${name}`);
    if (!found) throw new Error(`${this.#command.name()} has no flag --${name}`);
    return found;
  }
}

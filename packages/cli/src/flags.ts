// The flag values of a command, including inherited flags.
import type { AnyCommand } from "./command.ts";
import type { Flag, FlagValue } from "./flag.ts";
import { formatDuration, ParseError, saturate } from "./go/strconv.ts";

export class Flags {
  readonly #command: AnyCommand;

  constructor(command: AnyCommand) {
    this.#command = command;
  }

  /** Returns whether the flag was set on the command line or in the environment. */
  changed(name: string): boolean {
    return this.#find(name).owner.getOptionValueSource(name) !== "default";
  }

  bool(name: string): boolean {
    return this.#value(name) as boolean;
  }

  string(name: string): string {
    return this.#value(name) as string;
  }

  list(name: string): readonly string[] {
    return this.#value(name) as readonly string[];
  }

  /** Returns an integer flag with full 64-bit precision. */
  bigint(name: string): bigint {
    return this.#value(name) as bigint;
  }

  /** Returns an integer flag, saturated at +-(2^53 - 1). */
  number(name: string): number {
    return saturate(this.bigint(name));
  }

  /** Returns a duration flag in milliseconds. */
  milliseconds(name: string): number {
    return Number(this.bigint(name)) / 1e6;
  }

  /** Returns the value as Go prints it. */
  text(name: string): string {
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

  reset(name: string): void {
    const { owner, flag } = this.#find(name);
    owner.setOptionValueWithSource(name, flag.parse(flag.defaultText, undefined), "default");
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

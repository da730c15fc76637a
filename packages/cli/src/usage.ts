// Usage texts in cobra's default layout.
import type { AnyCommand } from "./command.ts";
import type { Flag } from "./flag.ts";

/** Returns the usage of a command, as cobra prints it for `--help` and after an error in the flags. */
export function usageText(command: AnyCommand): string {
  const { fullName, parent } = command;
  const listed = command.commands.filter(({ deprecation }) => deprecation === undefined);
  const isGroup = command.commands.length > 0;
  const sections = [`Usage:\n  ${isGroup ? `${fullName} [command]` : `${fullName} ${command.synopsis}`.trimEnd()}\n`];
  const add = (title: string, rows: readonly string[]): void => {
    if (rows.length > 0) sections.push(`${title}:\n${rows.join("")}`);
  };
  const isExtra = (each: { readonly isExtra: boolean }): boolean => each.isExtra;
  const isOriginal = (each: { readonly isExtra: boolean }): boolean => !each.isExtra;
  add("Available Commands", commandLines(listed.filter(isOriginal)));
  add("Further Commands", commandLines(listed.filter(isExtra)));
  add("Flags", flagLines(command.options.filter(isOriginal)));
  add("Further Flags", flagLines([...command.options, ...(parent ? command.inheritedFlags : [])].filter(isExtra)));
  if (parent) add("Global Flags", flagLines(command.inheritedFlags.filter(isOriginal)));
  if (isGroup) sections.push(`Use "${fullName} [command] --help" for more information about a command.\n`);
  return sections.join("\n");
}

const NAME_COLUMNS_MIN = 11;

function commandLines(commands: readonly AnyCommand[]): readonly string[] {
  const width = Math.max(NAME_COLUMNS_MIN, ...commands.map((command) => command.name().length));
  return sortedByName(commands).map((command) => `  ${command.name().padEnd(width)} ${command.summary()}\n`);
}

/** Returns the name and type of each flag, and its description with the default. */
export const flagRows = (flags: readonly Flag[]): readonly (readonly [label: string, text: string])[] =>
  sortedByName(flags).map((each) => [
    `  ${each.short ? `${each.short}, ` : "    "}${each.long}${each.typeLabel}`,
    `${each.description}${defaultText(each)}`,
  ]);

/** Returns one line for each flag, as pflag prints them. */
export function flagLines(flags: readonly Flag[]): readonly string[] {
  const rows = flagRows(flags);
  const width = Math.max(...rows.map(([label]) => label.length));
  return rows.map(([label, text]) => `${label.padEnd(width)}   ${text}\n`);
}

export const sortedByName = <T extends Flag | AnyCommand>(items: readonly T[]): readonly T[] =>
  items.toSorted((a, b) => (a.name() < b.name() ? -1 : 1));

function defaultText({ type, defaultText: text }: Flag): string {
  if (text === "" || (type !== "string" && /^(?:false|0|0s)$/.test(text))) return "";
  if (type === "strings") return ` (default [${text}])`;
  return ` (default ${type === "string" ? JSON.stringify(text) : text})`;
}

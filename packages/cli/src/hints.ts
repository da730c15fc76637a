// Short explanations of mistakes in the command line, printed only on a terminal.
import { type AnyCommand, FlagError, UnknownCommandError } from "./command.ts";
import { editDistance } from "./edit-distance.ts";
import { ERROR, ExitError } from "./exit.ts";
import { type Io, remarksOnResult } from "./io.ts";
import { terminalText } from "./terminal-text.ts";

/** Replaces Go's error texts for malformed values with plain ones. */
export const plainText = (message: string): string =>
  message
    .replace(/strconv\.Parse(?:Int|Uint): parsing ("[^"]*"): invalid syntax/, "$1 is not a number")
    .replace(/strconv\.ParseBool: parsing ("[^"]*"): invalid syntax/, "$1 is neither true nor false")
    .replace(/strconv\.Parse\w+: parsing ("[^"]*"): value out of range/, "$1 is out of range");

/** Flags of etcdctl's v2 API, of the server and of kubectl, and what they are called here. */
const FOREIGN_FLAGS: ReadonlyMap<string, string> = new Map([
  ["ca-file", "cacert"],
  ["trusted-ca-file", "cacert"],
  ["cert-file", "cert"],
  ["key-file", "key"],
  ["peers", "endpoints"],
  ["username", "user"],
  ["recursive", "prefix"],
  ["output", "write-out"],
  ["o", "write-out"],
]);

/** Returns the error with one line of advice. @param better replaces that advice */
export function mistakeText(error: FlagError | UnknownCommandError, program: AnyCommand, better = ""): string {
  if (better !== "") return `${mistakeText(error, program).split("\n")[0]}\n${better}`;
  if (!(error instanceof FlagError)) return unknownCommandText(program, error.typed);
  const { command, message } = error;
  const [, typed] = /^unknown flag: --(.+)$/.exec(message) ?? [];
  const names = [...command.options, ...command.inheritedFlags].map((flag) => flag.name());
  const [, letter = ""] = /^unknown shorthand flag: '(.)'/.exec(message) ?? [];
  // Where a command writes a file, -o more likely stands for --output.
  const own = letter === "o" && names.includes("output") ? "output" : FOREIGN_FLAGS.get(typed ?? letter);
  const similar = typed === undefined ? [] : nearest(names, typed);
  const flags = (own !== undefined && names.includes(own) ? [own] : similar).map((name) => `--${name}`);
  const meant = command.commands.find((each) => each.name() === typed);
  const near = meant && flags.length === 0 ? [meant.fullName] : flags;
  return `${terminalText(plainText(message))}\n${advice(near, command)}\n`;
}

/** Explains that a program or a group has no such command. */
export function unknownCommandText(group: AnyCommand, typed: string): string {
  return `${group.fullName} has no command "${terminalText(typed)}"\n${advice(meantCommands(group, typed), group)}\n`;
}

/** Returns the commands at any depth below a group that a word may stand for, without the group's own name. */
function meantCommands(group: AnyCommand, typed: string): readonly string[] {
  const word = typed.toLowerCase();
  const namesOf = (commands: readonly AnyCommand[]): string[] =>
    commands.map(({ fullName }) => fullName.slice(group.fullName.length + 1));
  const leavesNamed = (name: string): string[] =>
    namesOf(group.leaves.filter((each) => each.name() === name || each.otherNames.includes(name)));
  const names = namesOf(group.commands);
  // cluster-health is another name of endpoint health, and has nothing to do with the command cluster.
  const isKnownCompound = word.includes("-") && leavesNamed(word).length > 0;
  const longestBeginning = names
    .filter((name) => word.startsWith(name) && !isKnownCompound)
    .toSorted()
    .slice(-1);
  const guesses = [
    [...longestBeginning, ...leavesNamed(word)],
    word === "ls" ? leavesNamed("list") : [],
    nearest(names, word),
    nearest(
      group.leaves.map((each) => each.name()),
      word,
    ).flatMap(leavesNamed),
  ];
  return [...new Set(guesses.find(({ length }) => length > 0))];
}

/**
 * Prints an error for an unknown subcommand on a terminal, and returns whether it did. Without a terminal, the caller
 * prints the group's help and succeeds, as etcd's tools do.
 * @throws ExitError for a group that etcd 3.5 lacks, because a script must not take its help for success
 */
export function explainUnknownCommand(io: Pick<Io, "out" | "err">, group: AnyCommand): boolean {
  const [typed] = group.args;
  if (typed === undefined || group.isRunnable) return false;
  if (group.path.some(({ isExtra }) => isExtra) && !group.getOptionValue("help")) {
    const names = group.commands.map((command) => command.name()).join(", ");
    throw new ExitError(ERROR, `${group.fullName} has no command "${terminalText(typed)}"; it has ${names}`);
  }
  if (!remarksOnResult(io)) return false;
  io.err.write(unknownCommandText(group, typed));
  return true;
}

/** Returns the command that `help WORD...` names; prints an error and returns undefined if there is none. */
export function helpTopic(io: Pick<Io, "out" | "err">, program: AnyCommand, words: readonly string[]) {
  try {
    return program.resolve(words).command;
  } catch (error) {
    if (!(error instanceof UnknownCommandError)) throw error;
    const topic = words.map((word) => `\`${word}\``).join(" ");
    io.err.write(io.out.isTerminal ? unknownCommandText(program, error.typed) : `Unknown help topic [${topic}]\n`);
    return undefined;
  }
}

/** Returns the names that begin with the typed text, otherwise the most similar one if it is close. */
export function nearest(names: readonly string[], typed: string): readonly string[] {
  const longer = names.filter((name) => name.startsWith(typed));
  if (longer.length > 0) return longer;
  const [first] = names
    .map((name) => ({ name, distance: editDistance(name, typed.toLowerCase()) }))
    .filter(({ distance }) => distance <= 2 && distance * 2 <= typed.length)
    .toSorted((a, b) => a.distance - b.distance);
  return first ? [first.name] : [];
}

function advice(near: readonly string[], { path }: AnyCommand): string {
  if (near.length > 0) return `Did you mean ${near.join(" or ")}?`;
  const [program, ...below] = path.map((command) => command.name());
  return `See: ${[program, "help", ...below].join(" ")}`;
}

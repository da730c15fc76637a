import { expect, test } from "vitest";
import { noColors } from "./color.ts";
import { Command } from "./command.ts";
import { flag } from "./flag.ts";
import { mistakeText, plainText, unknownCommandText } from "./hints.ts";
import { shortUsage, terminalHelp, terminalOptions, wrap } from "./terminal-help.ts";

const tool = () =>
  new Command("tool")
    .summary("Stores things")
    .flags(...["one", "two", "three", "four"].map((name) => flag.string(name, `option ${name}`)))
    .subcommands(
      new Command("read", "<name> [flags]")
        .group("Things")
        .summary("Read a thing")
        .examples("tool read book", `tool read book ${"--page=100000 ".repeat(5)}--last`)
        .flags(flag.string("a-name-that-takes-more-than-its-share", "text that continues on the next line"))
        .run(() => {}),
      new Command("write")
        .group("Things", 1)
        .summary("Write a thing")
        .run(() => {}),
      new Command("list").summary("List all things").run(() => {}),
      new Command("gone").summary("Do nothing").deprecated("use write"),
      new Command("shelf")
        .summary("Manage shelves")
        .flags(flag.bool("wide", "only wide ones", { isInherited: true }))
        .subcommands(new Command("count").summary("Count shelves").run(() => {})),
    );

const options = { columns: 50, colors: noColors, groups: ["Things"] };
const find = (name: string) => tool().resolve([name]).command;

test("terminalHelp() lists commands by group, then the ungrouped ones", () => {
  expect(terminalHelp(tool(), options)).toBe(`Stores things

  tool <command>

Things
  write  Write a thing
  read   Read a thing

Other
  list   List all things
  shelf  Manage shelves

Help for a command: tool help <command>
Options for all commands: tool help options
`);
});

test("terminalHelp() wraps text and command lines between words", () => {
  expect(terminalHelp(find("read"), options)).toBe(`Read a thing

  tool read [options] <name>

Examples
  tool read book
  tool read book --page=100000 \\
      --page=100000 --page=100000 \\
      --page=100000 --page=100000 --last

Options
      --a-name-that-takes-more-than-its-share string
    text that continues on the next line

Options for all commands: tool help options
`);
});

test("terminalHelp() lists the flags that a command inherits from its parent command", () => {
  expect(terminalHelp(tool().resolve(["shelf", "count"]).command, options)).toBe(`Count shelves

  tool shelf count [options]

Options
      --wide  only wide ones

Options for all commands: tool help options
`);
});

test("terminalOptions() lists the global flags", () => {
  expect(terminalOptions(tool(), options)).toContain("    --four string   option four\n");
});

test("wrap() never breaks a word", () => {
  expect(wrap(["a", "bcd", "immeasurable", "e", "f"], 5)).toBe("a bcd\nimmeasurable\ne f");
});

test("shortUsage() mentions options only if there are some", () => {
  expect([find("list"), find("read"), tool()].map(shortUsage)).toEqual([
    "tool list",
    "tool read [options] <name>",
    "tool <command>",
  ]);
});

test("plainText() replaces Go's texts for malformed values", () => {
  expect(plainText('bad TTL (strconv.ParseInt: parsing "x": invalid syntax)')).toBe('bad TTL ("x" is not a number)');
  expect(plainText('strconv.ParseBool: parsing "x": invalid syntax')).toBe('"x" is neither true nor false');
  expect(plainText('strconv.ParseUint: parsing "9e99": value out of range')).toBe('"9e99" is out of range');
  expect(plainText("etcdserver: no leader")).toBe("etcdserver: no leader");
});

test("mistakes in the command line are explained with one line of advice", () => {
  const flagText = (...argv: string[]): string => {
    const read = find("read");
    try {
      read.readFlags(argv);
    } catch (error) {
      return mistakeText(error as Parameters<typeof mistakeText>[0], read);
    }
    throw new Error("expected an error");
  };
  expect(flagText("--thre=1")).toBe("unknown flag: --thre\nDid you mean --three?\n");
  expect(flagText("--xyz")).toBe("unknown flag: --xyz\nSee: tool help read\n");
  expect(unknownCommandText(tool(), "raed")).toBe('tool has no command "raed"\nDid you mean read?\n');
  expect(unknownCommandText(tool(), "ls")).toBe('tool has no command "ls"\nDid you mean list?\n');
  expect(unknownCommandText(tool(), "zz")).toBe('tool has no command "zz"\nSee: tool help\n');
});

import { expect, test } from "vitest";
import { Command } from "./command.ts";
import { editDistance } from "./edit-distance.ts";
import { flag } from "./flag.ts";
import { Flags } from "./flags.ts";

const flagsOfEveryType = () => [
  flag.string("write-out", "", { short: "w", default: "simple" }),
  flag.bool("interactive", "", { short: "i" }),
  flag.bool("listen", "", { short: "l" }),
  flag.int64("limit", ""),
  flag.uint64("size", ""),
  flag.duration("time", "", { default: "2s" }),
  flag.strings("endpoints", "", { default: "127.0.0.1:2379" }),
];

class Parsed extends Flags {
  readonly args: readonly string[];

  constructor(argv: readonly string[]) {
    const command = new Command("test").flags(...flagsOfEveryType());
    super(command);
    this.args = command.readFlags(argv);
  }
}

const parse = (...argv: string[]): Parsed => new Parsed(argv);

test("flags and arguments may be mixed; -- ends the flags", () => {
  const flags = parse("a", "-w", "json", "b", "--limit=0x10", "-", "--", "-i", "--");
  expect(flags.args).toEqual(["a", "b", "-", "-i", "--"]);
  expect([flags.string("write-out"), flags.number("limit"), flags.bool("interactive")]).toEqual(["json", 16, false]);
});

test("short flags accept -wVALUE, -w=VALUE and -w VALUE, and may be combined", () => {
  expect([["-wjson"], ["-w=json"], ["-w", "json"]].map((argv) => parse(...argv).string("write-out"))).toEqual([
    "json",
    "json",
    "json",
  ]);
  const flags = parse("-ilw", "x", "y");
  expect([flags.bool("interactive"), flags.bool("listen"), flags.string("write-out"), flags.args]).toEqual([
    true,
    true,
    "x",
    ["y"],
  ]);
});

test("a bool accepts a value only with =", () => {
  const flags = parse("--interactive", "false");
  expect([flags.bool("interactive"), flags.args]).toEqual([true, ["false"]]);
  expect(parse("--interactive=F").bool("interactive")).toBe(false);
});

test("repeating a list flag appends; the first use replaces the default", () => {
  expect(parse().list("endpoints")).toEqual(["127.0.0.1:2379"]);
  const flags = parse("--endpoints=a,b", '--endpoints="c,d",e');
  expect(flags.list("endpoints")).toEqual(["a", "b", "c,d", "e"]);
  expect(parse("--endpoints=").list("endpoints")).toEqual([]);
});

test.each([
  [["--nosuch"], "unknown flag: --nosuch"],
  [["--nosuch=1"], "unknown flag: --nosuch"],
  [["-x"], "unknown shorthand flag: 'x' in -x"],
  [["-ixy"], "unknown shorthand flag: 'x' in -xy"],
  [["--limit"], "flag needs an argument: --limit"],
  [["-iw"], "flag needs an argument: 'w' in -w"],
  [["--=x"], "bad flag syntax: --=x"],
  [["---x"], "bad flag syntax: ---x"],
  [["--limit=x"], 'invalid argument "x" for "--limit" flag: strconv.ParseInt: parsing "x": invalid syntax'],
  [["--size=-1"], 'invalid argument "-1" for "--size" flag: strconv.ParseUint: parsing "-1": invalid syntax'],
  [["--time=5"], 'invalid argument "5" for "--time" flag: time: missing unit in duration "5"'],
  [["-i=no"], 'invalid argument "no" for "-i, --interactive" flag: strconv.ParseBool: parsing "no": invalid syntax'],
  [
    ['--endpoints="a'],
    'invalid argument "\\"a" for "--endpoints" flag: parse error on line 1, column 3: extraneous or missing " in quoted-field',
  ],
  [
    ['--endpoints=a"b'],
    'invalid argument "a\\"b" for "--endpoints" flag: parse error on line 1, column 2: bare " in non-quoted-field',
  ],
])("%j is rejected", (argv, message) => expect(() => parse(...argv)).toThrow(message));

test("text() formats flags as Go does", () => {
  const flags = parse("--time=90s", "--endpoints=a,b");
  expect(["time", "endpoints", "interactive", "limit"].map((name) => flags.text(name))).toEqual([
    "1m30s",
    "[a,b]",
    "false",
    "0",
  ]);
});

const program = () => {
  const endpoint = new Command("endpoint").flags(flag.bool("cluster", "", { isInherited: true }));
  return new Command("ctl")
    .flags(flag.string("write-out", "", { short: "w" }), flag.bool("hex", ""))
    .subcommands(
      new Command("get"),
      new Command("lease").subcommands(new Command("grant"), new Command("revoke")),
      endpoint.subcommands(new Command("health")),
      new Command("groups").extra(),
      new Command("great"),
    );
};

const find = (...argv: string[]): readonly [string, readonly string[]] => {
  const { command, rest } = program().resolve(argv);
  return [command.fullName, rest];
};

test("resolve() finds commands after flags and by any unambiguous prefix", () => {
  expect(find("get", "k")).toEqual(["ctl get", ["k"]]);
  expect(find("-w", "json", "le", "gr", "10")).toEqual(["ctl lease grant", ["-w", "json", "10"]]);
  expect(find("--hex", "get", "get")).toEqual(["ctl get", ["--hex", "get"]]);
  expect(find("lease", "nothing")).toEqual(["ctl lease", ["nothing"]]);
  expect(find("endpoint", "--cluster", "health")).toEqual(["ctl endpoint health", ["--cluster"]]);
  expect(find("--", "get")).toEqual(["ctl", ["--", "get"]]);
  // `groups` is an extra command, which etcd's tool lacks, so it does not make the prefix ambiguous.
  expect(find("gr")).toEqual(["ctl great", []]);
  expect(() => find("--nosuch", "get", "k")).toThrow('unknown command "k" for "ctl"');
});

test("commander runs the action with the flags of the command and of its parents", async () => {
  const seen: unknown[] = [];
  const health = new Command<string>("health", "[word]").run((context, args) => void seen.push(context, args));
  const root = new Command<string>("ctl")
    .flags(flag.string("write-out", "", { short: "w" }))
    .subcommands(
      new Command<string>("endpoint").flags(flag.bool("cluster", "", { isInherited: true })).subcommands(health),
    );
  root.program = {
    contextOf: (command, flags) => `${command.fullName} ${flags.string("write-out")} ${flags.bool("cluster")}`,
    showHelp: (command) => void seen.push(`help of ${command.fullName}`),
  };
  const run = (...argv: string[]) => root.parseAsync(argv, { from: "user" });
  await run("-w", "json", "end", "--cluster", "health", "a", "--", "-h", "--");
  expect(seen.splice(0)).toEqual(["ctl endpoint health json true", ["a", "-h", "--"]]);
  await run("endpoint", "health", "-h");
  await run("endpoint", "nosuch");
  await run("endpoint", "--", "health");
  expect(seen).toEqual(["help of ctl endpoint health", "help of ctl endpoint", "help of ctl endpoint"]);
});

test("missing required flags are reported by name", async () => {
  const root = new Command<undefined>("ctl").subcommands(
    new Command<undefined>("defrag")
      .flags(flag.string("wal-dir", "", { isRequired: true }), flag.string("data-dir", "", { isRequired: true }))
      .run(() => {}),
  );
  root.program = { contextOf: () => undefined, showHelp: () => {} };
  await expect(root.parseAsync(["defrag"], { from: "user" })).rejects.toThrow(
    'required flag(s) "data-dir", "wal-dir" not set',
  );
  await root.parseAsync(["defrag", "--wal-dir=a", "--data-dir", "b"], { from: "user" });
});

test("editDistance() counts insertions, deletions and replacements", () => {
  expect([editDistance("put", "putt"), editDistance("auth", "putt"), editDistance("", "abc")]).toEqual([1, 2, 3]);
});

test("a subcommand inherits the program's flags, and only the marked flags of its group", () => {
  const leaf = new Command("leaf").ignores(flag.bool("old", ""));
  const group = new Command("group").flags(flag.bool("own", ""), flag.bool("shared", "", { isInherited: true }));
  new Command("tool").flags(flag.bool("global", "")).subcommands(group.subcommands(leaf));
  expect(leaf.inheritedFlags.map((each) => each.name())).toEqual(["global", "shared"]);
  expect(leaf.readFlags(["--global", "--shared", "--old", "word"])).toEqual(["word"]);
  expect(() => leaf.readFlags(["--own"])).toThrow("unknown flag: --own");
});

/** Returns the operands that the action of a command with this synopsis gets. */
async function operandsOf(synopsis: string, word: string): Promise<readonly string[]> {
  const seen: string[] = [];
  const leaf = new Command<undefined>("do", synopsis)
    .flags(flag.bool("dry-run", ""))
    .run((_, args) => void seen.push(...args));
  const root = new Command<undefined>("ctl").flags(flag.string("user", "", { short: "u" })).subcommands(leaf);
  root.program = { contextOf: () => undefined, showHelp: () => {} };
  await root.parseAsync(["do", word], { from: "user" });
  return seen;
}

test.each([
  ["dry-run", "--dry-run"],
  ["\u2013dry-run", "--dry-run"],
  ["\u2014dry\u2011run=true", "--dry-run"],
  ["\u2212\u2212dry-run", "--dry-run"],
  ["\u00a0--dry-run", "--dry-run"],
  ["\u2013user=a:secret", "--user"],
  ["\u2013u", "--user"],
])("a command refuses %s in place of %s, unless it is a plausible operand", async (word, meant) => {
  const message = expect.stringMatching(`^unexpected argument "[^=]+": did you mean the flag ${meant}`);
  for (const synopsis of ["[flags]", "[options] [flags]"])
    await expect(operandsOf(synopsis, word)).rejects.toMatchObject({ exitCode: 128, message });
  const withOperands = operandsOf("[key] [flags]", word);
  if (word === "dry-run") expect(await withOperands).toEqual([word]);
  else await expect(withOperands).rejects.toMatchObject({ exitCode: 128, message });
});

test.each(["true", "u", "dry", "", "-"])("a command without operands accepts the stray word %j", async (word) => {
  expect(await operandsOf("[flags]", word)).toEqual([word]);
});

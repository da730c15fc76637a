/**
 * Runs the commands that a program or the manual prints, as an operator would after the README's install: with `sh`,
 * and with the tools under their `-ts` names only.
 *
 *     const { stderr } = await runInstalled("etcdutl", ["verify", dataDir]);
 *     await followAdvice(stderr, { only: /salvage/, check: () => serves(member) });
 */
import fs from "node:fs";
import path from "node:path";
import { type Ended, must, ourBin, repoRoot, type RunOptions, runFile, temporaryFolder, until } from "./processes.ts";

const TOOLS = ["etcdctl", "etcdutl"] as const;
/** Where Node's own archive puts Node, and where npm then installs the tools. */
const INSTALL_FOLDER = "/usr/local/bin";
const CRON_PATH = "/usr/bin:/bin";
const SCHEDULE = /^(?:[\d*][\d*/,-]* +){5}/;
const TOOL = String.raw`(?:[A-Z_]+=\S* )*(?:/\S*/)?etcd[cu]tl(?:-ts)? `;
const SHELL_PROGRAM = "(?:mv|cp|rm|mkdir|chown|chmod) ";
/** A command has an indented line of its own, ends a line after a colon, or stands in backticks. */
const PRINTED = new RegExp(
  String.raw`^[ \t]+(?:\$ )?((?:${TOOL}|${SHELL_PROGRAM}).*)|(?<!Error): (${TOOL}.*)|\x60(${TOOL}[^\x60\n]*)\x60`,
  "gm",
);

/** A program's output, a page such as `docs/operating/defragment.md`, or the commands in a program's JSON. */
export type Advice = string | { readonly page: string } | readonly string[];

export interface FollowOptions extends Pick<RunOptions, "cwd" | "env" | "stdin"> {
  /** Checks the cluster after the last command, for example with {@link serves}. Omit it only if more steps follow. */
  check?(output: string): unknown;
  /** Chooses among the commands, where the advice offers several ways. */
  readonly only?: RegExp;
  /** Replaces placeholders, and the manual's paths and addresses. */
  readonly values?: Readonly<Record<string, string>>;
  /** Takes the steps that the advice gives in words, such as starting etcd. */
  before?(command: string): unknown;
  /** The words that run a command on another machine. */
  readonly enter?: readonly string[];
  /** For commands that report a finding with their exit code. The default is only 0. */
  readonly exitCodes?: readonly number[];
}

const joinContinued = (text: string): string => text.replaceAll(/ *\\\n\s*/g, " ");

/** The tests of the pages run the fenced blocks. */
const unfencedText = (page: string): string =>
  fs.readFileSync(path.resolve(repoRoot, page), "utf8").replaceAll(/^```[\s\S]*?^```$/gm, "");

/** Returns the first indented block of a page that matches, unchanged. */
export function indentedScript(page: string, pattern: RegExp): string {
  const block = unfencedText(page)
    .match(/(?:^ {4}.*\n)+/gm)
    ?.find((each) => pattern.test(each));
  if (block === undefined) throw new Error(`no block of ${page} matches ${pattern}`);
  return block;
}

/** Returns the indented command lines and cron lines of a page. */
export function indentedCommands(page: string): string[] {
  const lines = joinContinued(unfencedText(page)).match(/(?<=^ {3,})\S.*/gm) ?? [];
  return lines.filter((line) => SCHEDULE.test(line) || new RegExp(`^${TOOL}`).test(line));
}

/** Returns the commands of the advice. */
export function commandsIn(advice: Advice): readonly string[] {
  if (typeof advice === "string") {
    const all = [...joinContinued(advice).matchAll(PRINTED)].map((m) => m.slice(1).join(""));
    // These need hosts, so the tests of the cluster commands run them.
    return all.filter((command) => !/ cluster \w+ (?:SNAPSHOT )?HOST\b/.test(command));
  }
  return "page" in advice ? indentedCommands(advice.page) : advice;
}

/** Links the tools and Node into `tools`. The folder `system` hides the Node and any stock tools of this machine. */
function install(): Disposable & { readonly [Folder in "path" | "tools" | "system"]: string } {
  const folder = temporaryFolder("installed");
  const [tools, system] = [path.join(folder.path, "tools"), path.join(folder.path, "system")];
  for (const each of [tools, system]) fs.mkdirSync(each);
  fs.symlinkSync(process.execPath, path.join(tools, "node"));
  for (const name of TOOLS) fs.symlinkSync(path.join(ourBin, name), path.join(tools, `${name}-ts`));
  for (const name of [...TOOLS, "node"]) {
    fs.writeFileSync(path.join(system, name), `#!/bin/sh\necho ${name}: not found >&2\nexit 127\n`, { mode: 0o755 });
  }
  return { ...folder, tools, system };
}

/** Runs a tool under its `-ts` name, so that its advice has that name too. Does not throw for a non-zero exit code. */
export async function runInstalled(
  tool: (typeof TOOLS)[number],
  args: readonly string[],
  options: Omit<RunOptions, "bin"> = {},
): Promise<Ended> {
  using installed = install();
  return await runFile(path.join(installed.tools, `${tool}-ts`), args, options);
}

/** Returns what cron passes to the shell: the command ends at the first percent sign that is not escaped. */
export const shellLineOf = (line: string): string =>
  SCHEDULE.test(line)
    ? line
        .replace(SCHEDULE, "")
        .replace(/(?<!\\)%.*/, "")
        .replaceAll("\\%", "%")
    : line;

/** Returns the PATH that the crontab of a cron line sets, or else cron's own. */
function cronPathOf(advice: Advice, line: string): string {
  if (typeof advice === "string" || !("page" in advice)) return CRON_PATH;
  const [above = ""] = joinContinued(unfencedText(advice.page)).split(line);
  return /\n +PATH=(\S+)\n +$/.exec(above)?.[1] ?? CRON_PATH;
}

/**
 * Runs the commands of the advice in order, and then the check. Returns their output. A cron line gets only what cron
 * sets: the PATH of its crontab, SHELL, and HOME, which is `env.HOME`.
 * `env.PATH` adds folders, for stand-ins of programs such as `ssh`.
 * @throws if the advice has no command, or one fails
 */
export async function followAdvice(advice: Advice, options: FollowOptions): Promise<string> {
  const { only = /./, values = {}, exitCodes = [0], env = {} } = options;
  const commands = commandsIn(advice).filter((command) => only.test(command));
  if (commands.length === 0) throw new Error(`no command matches ${only} in ${JSON.stringify(advice)}`);
  using installed = install();
  const replacements = Object.entries({ ...values, [INSTALL_FOLDER]: installed.tools });
  let output = "";
  for (const command of commands) {
    await options.before?.(command);
    const line = replacements.reduce((text, [name, value]) => text.replaceAll(name, () => value), shellLineOf(command));
    const isCron = SCHEDULE.test(command);
    const own = isCron ? cronPathOf(advice, command) : `${INSTALL_FOLDER}:${CRON_PATH}`;
    const folders = own
      .split(":")
      .flatMap((each) => (each === INSTALL_FOLDER ? installed.tools : [installed.system, each]));
    const PATH = [env["PATH"] ?? [], folders].flat().join(":");
    const variables = isCron ? ["-i", "SHELL=/bin/sh", `HOME=${env["HOME"] ?? installed.path}`] : [];
    const shell = [...(options.enter ?? []), "/bin/sh", "-c", line];
    const ended = await runFile("/usr/bin/env", [...variables, `PATH=${PATH}`, ...shell], options);
    output += ended.stdout + ended.stderr;
    if (!exitCodes.includes(ended.code ?? -1)) {
      throw new Error(`${line}\nended with ${ended.code ?? ended.signal}:\n${output}`);
    }
  }
  await options.check?.(output);
  return output;
}

/** Waits until the member takes a write, which needs a quorum and no alarm. It writes the key `k`. */
export async function serves({ endpoint }: { readonly endpoint: string }, ...flags: string[]): Promise<void> {
  await until(`${endpoint} takes a write`, () =>
    must("etcdctl", [`--endpoints=${endpoint}`, ...flags, "put", "k", "v"]),
  );
}

/** Fills in the manual's check of a restore, from the output of that restore. */
export function withRestored(block: string | undefined, output: string): string {
  const value = /--restored (\S+)/.exec(output)?.[1];
  if (block === undefined || value === undefined) throw new Error(`no check of the restore in:\n${output}`);
  return block.trimEnd().replace("CLUSTER_ID:REVISION", value);
}

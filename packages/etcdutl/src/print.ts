// Prints a result in the format that `-w` selects.
import {
  BAD_FEATURE,
  type Colors,
  ExitError,
  humanBytes,
  labelled,
  noColors,
  remarksOnResult,
  renderReport,
  type Report,
  report,
  sentence,
  terminalJson,
  terminalText,
  usesOwnWords,
} from "@etcd-ts/cli";
import { type Rows, renderTable } from "@etcd-ts/cli/table";
import type { CommandContext } from "./context.ts";

export interface Answer {
  /** A string is one line, which is never wrapped. */
  readonly simple: string | Report;
  readonly json: Readonly<Record<string, unknown>>;
  /** `"Name" : value` lines. */
  readonly fields: readonly (readonly [name: string, value: number | string])[];
  readonly table: Omit<Rows, "rows"> & { readonly row: readonly string[] };
  readonly colors?: Colors;
  /** An explanation of the output, for a person at a terminal. */
  readonly note?: string | undefined;
}

const FORMATS = new Set(["fields", "json", "simple", "table"]);

/**
 * Checks the output format. Call it before doing any work.
 * @param supported the formats of the command
 * @throws ExitError for another format
 */
export function requireFormat({ flags }: CommandContext, supported: ReadonlySet<string> = FORMATS): void {
  const format = flags.string("write-out");
  if (supported.has(format)) return;
  const isKnown = format === "protobuf" || FORMATS.has(format);
  throw new ExitError(BAD_FEATURE, isKnown ? `${format} not supported as output format` : "unsupported output format");
}

/** etcdctl passes `jsonl` and `yaml` on, to commands that refuse no format. */
const DATA_FORMATS = new Set(["json", "jsonl", "yaml"]);
let yaml: typeof import("@etcd-ts/kubernetes/yaml") | undefined;

/** Loads what the format needs, before a command runs. */
export async function loadFormat(format: string): Promise<void> {
  if (format === "yaml") yaml = await import("@etcd-ts/kubernetes/yaml");
}

/** Returns whether standard output gets only data, through {@link printJson}. */
export const isJson = ({ flags }: Pick<CommandContext, "flags">): boolean =>
  DATA_FORMATS.has(flags.string("write-out"));

export function printJson({ flags, io }: CommandContext, value: object): void {
  const json = JSON.stringify(value);
  if (yaml && flags.string("write-out") === "yaml") io.out.write(terminalJson(yaml.yamlText(JSON.parse(json))));
  else io.out.write(`${terminalJson(json)}\n`);
}

export function printAnswer(context: CommandContext, answer: Answer): void {
  const { flags, io } = context;
  const { table, colors = noColors, note } = answer;
  switch (flags.string("write-out")) {
    case "json":
      printJson(context, answer.json);
      return;
    case "fields":
      for (const [name, value] of answer.fields) io.out.write(`"${name}" : ${terminalText(String(value))}\n`);
      break;
    case "table":
      io.out.write(renderTable({ ...table, rows: [table.row] }, { colors, columns: io.out.columns }));
      break;
    default:
      io.out.write(typeof answer.simple === "string" ? `${answer.simple}\n` : renderReport(io.out, answer.simple));
  }
  if (note !== undefined && remarksOnResult(io)) report(io.err, sentence(note));
}

/**
 * With `-w json`, prints the result as one object. In other formats, prints `done`, unless etcd's log
 * lines have already reported the result.
 */
export function printDone(context: CommandContext, result: Answer["json"], done: Report = sentence("Done.")): void {
  if (isJson(context)) printJson(context, result);
  else if (usesOwnWords(context.io)) report(context.io.err, done);
}

export const doneWithSizes = ({
  beforeBytes,
  afterBytes,
}: Readonly<Record<"beforeBytes" | "afterBytes", number>>): Report =>
  sentence(`Done: ${humanBytes(beforeBytes)} before, ${humanBytes(afterBytes)} after.`);

type Plan = readonly (readonly [label: string, value: string])[];

/** Like {@link printDone}, but prints the plan if `--dry-run` is set. */
export function printDoneOrPlan(context: CommandContext, result: Answer["json"], plan: Plan, done?: Report): void {
  if (!context.flags.bool("dry-run")) printDone(context, result, done);
  else if (isJson(context)) printJson(context, { dryRun: true, ...result });
  else report(context.io.out, labelled(plan));
}

export const hex = (id: bigint): string => id.toString(16);

/** Returns a path in a form that no command takes for a flag. */
export const asOperand = (file: string): string => (file.startsWith("-") ? `./${file}` : file);

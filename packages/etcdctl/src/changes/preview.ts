// Prints the changes of a plan for --dry-run, and before the question on a terminal.
import { openColors } from "@etcd-ts/cli";
import type { KeyValue } from "@etcd-ts/client/wire";
import type { Change, Plan, WantedState } from "@etcd-ts/undo";
import type { CommandContext } from "../context.ts";
import { openPrinter, type Printer } from "../print/printer.ts";

/** What is shown before a question should fit on a screen. */
const SHORT = { lines: 20, linesPerChange: 10, lineLength: 240 };
const ESCAPE = "\x1b";

/** A cut must leave neither a colour on nor half of the sequence that sets one. */
function shortLine(line: string): string {
  if (line.length <= SHORT.lineLength) return line;
  const start = line.slice(0, SHORT.lineLength);
  const last = start.lastIndexOf(ESCAPE);
  if (last < 0) return `${start}...`;
  return `${start.includes("m", last) ? start : start.slice(0, last)}${ESCAPE}[0m...`;
}

interface Step {
  readonly change: Change;
}

/** No format shows the data of a Secret of Kubernetes: the simple one shows its fields, and the others omit its value. */
export async function printPreview(printer: Printer, steps: Iterable<Step>, { contentOf }: WantedState): Promise<void> {
  const { isSecret, readKubernetes, readWithoutSecrets } = await import("@etcd-ts/kubernetes");
  const withoutSecret = (kv: KeyValue | undefined): KeyValue | undefined =>
    kv && isSecret(readKubernetes(kv.value)) ? { ...kv, value: new Uint8Array(0) } : kv;
  for (const { change } of steps) {
    const { kv, prevKv } = change;
    if (printer.isForPeople) {
      const readObject = (value: Uint8Array) => readWithoutSecrets(contentOf?.(kv.key, value) ?? value);
      // Beside a value that is no object, one in JSON would be compared as text.
      const isMixed = prevKv && (readObject(prevKv.value) === undefined) !== (readObject(kv.value) === undefined);
      const hasSecret = isMixed && [prevKv, kv].some(({ value }) => isSecret(readObject(value)));
      printer.print("preview", hasSecret ? { ...change, prevKv: undefined } : change, { readObject });
    } else printer.print("preview", { ...change, kv: withoutSecret(kv), prevKv: withoutSecret(prevKv) });
  }
}

/** A change of an existing key can destroy something, so shortening hides it last. */
function* existingFirst(plan: Plan): Generator<Step> {
  for (const step of plan) if (step.change.prevKv) yield step;
  for (const step of plan) if (!step.change.prevKv) yield step;
}

/** Prints the start of the preview to standard error, where the question follows. */
export async function printShortPreview({ flags, io }: CommandContext, plan: Plan, wanted: WantedState): Promise<void> {
  const { err } = io;
  const pieces: Buffer[] = [];
  const out = { isTerminal: true, write: (piece: string | Uint8Array) => void pieces.push(Buffer.from(piece)) };
  const colors = await openColors(flags.string("color"), true, io.env);
  const printer = await openPrinter("simple", { hex: flags.bool("hex"), out, err, colors });
  const lines: string[] = [];
  const more = (count: number, noun: string) =>
    `... and ${count} more ${noun}${count === 1 ? "" : "s"}; --dry-run shows all`;
  let left = plan.size;
  for (const step of existingFirst(plan)) {
    await printPreview(printer, [step], wanted);
    const own = Buffer.concat(pieces.splice(0)).toString().trimEnd().split("\n");
    lines.push(...own.splice(0, SHORT.linesPerChange).map(shortLine));
    if (own.length > 0) lines.push(`  ${more(own.length, "line")}`);
    left--;
    if (lines.length >= SHORT.lines) break;
  }
  if (left > 0) lines.push(more(left, "change"));
  err.write(`${lines.join("\n")}\n`);
}

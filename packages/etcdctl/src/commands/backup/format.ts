import type { CommandContext } from "../../context.ts";
import type { Printer } from "../../print/printer.ts";

/** @throws ExitError for a format that has no reports */
export async function reportPrinter(context: CommandContext): Promise<Printer> {
  context.prepare();
  const printer = await context.printer();
  printer.require("report");
  return printer;
}

import { BAD_FEATURE, ExitError } from "@etcd-ts/cli";
import type { CommandContext } from "../../context.ts";

/** Returns whether the output is JSON. @throws ExitError for a format that the backup commands do not have */
export function isJson(context: CommandContext): boolean {
  context.prepare();
  const format = context.flags.string("write-out");
  if (["simple", "table", "json"].includes(format)) return format === "json";
  throw new ExitError(BAD_FEATURE, `${format} not supported as output format`);
}

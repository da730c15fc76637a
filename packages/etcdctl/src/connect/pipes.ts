import fs from "node:fs";
import type { CommandContext } from "../context.ts";

/** Returns whether a flag names a file that can be read only once. */
export function namesPipe({ command, flags }: CommandContext): boolean {
  const paths = command.inheritedFlags.filter(({ isPath }) => isPath).map((each) => flags.text(each.name()));
  return paths.some((file) => file !== "" && fs.statSync(file, { throwIfNoEntry: false })?.isFile() !== true);
}

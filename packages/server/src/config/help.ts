/** The usage and `--help` texts. */
import { flagSpecs } from "./flags.ts";

export const USAGE = `Usage:

  etcd [flags]            start a server
  etcd --version          print the version
  etcd -h | --help        print all flags
  etcd --config-file F    start a server with a YAML or JSON file; other flags and variables are then ignored

`;

/** Returns the text that `--help` prints to standard output. */
export function flagsText(): string {
  const lines: string[] = [];
  for (const section of new Set(flagSpecs.map((spec) => spec.section))) {
    lines.push(`${section}:`);
    for (const spec of flagSpecs) {
      if (spec.section !== section || spec.hidden) continue;
      lines.push(`  --${spec.name} '${spec.default}'`);
      lines.push(`    ${spec.help}${spec.withoutEffect ? ` Has no effect: ${spec.withoutEffect}.` : ""}`);
      if (spec.alias) lines.push(`    Alias: --${spec.alias}.`);
    }
    lines.push("");
  }
  return `${lines.join("\n")}\n`;
}

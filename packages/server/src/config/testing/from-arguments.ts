import { buildConfig, type Config, resolveFlags, validate } from "../config.ts";
import { parseArguments } from "../parse.ts";

/** Returns the configuration for the arguments of `etcd`, without reading environment or files. Throws etcd's errors. */
export function configFromArguments(
  args: readonly string[],
  options: { readonly warn?: ((message: string) => void) | undefined } = {},
): Config {
  const { flags } = parseArguments(args);
  resolveFlags(flags);
  validate(flags, options.warn ?? (() => {}));
  return buildConfig(flags);
}

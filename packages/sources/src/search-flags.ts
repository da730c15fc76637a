// The flags of a search. They are apart from its code, which a plain `get` does not load.
import { badArgs, type Flags, flag } from "@etcd-ts/cli";
import type { Patterns } from "./search.ts";

export const searchFlags = () => [
  flag.string(
    "match",
    "select the keys that match a glob as a whole; * matches / too. KEY is then an optional prefix",
    {
      isExtra: true,
      needsValue: true,
    },
  ),
  flag.string(
    "grep",
    "select the keys whose name or value, as stored or as displayed, matches a regular expression in Go's syntax; ^ and $ match at each line",
    { isExtra: true, needsValue: true },
  ),
  flag.bool("stored-only", "with --grep, search only the stored bytes, and not the YAML or indented JSON of a value", {
    isExtra: true,
  }),
];

/** Reads {@link searchFlags}. @throws ExitError */
export function searchPatterns(flags: Flags<ReturnType<typeof searchFlags>[number]>): Patterns {
  const [grep, isStoredOnly] = [flags.string("grep") || undefined, flags.bool("stored-only")];
  if (isStoredOnly && grep === undefined) throw badArgs("--stored-only requires --grep");
  return { match: flags.string("match") || undefined, grep, isStoredOnly };
}

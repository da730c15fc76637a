// The flags of a search. They are apart from its code, which a plain `get` does not load.
import { flag } from "@etcd-ts/cli";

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
];

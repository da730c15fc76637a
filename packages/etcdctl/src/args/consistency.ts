import { BAD_FEATURE, ExitError, type FlagOptions, type Flags, flag, quote } from "@etcd-ts/cli";

export const consistencyFlag = (options?: FlagOptions) =>
  flag.string("consistency", "l: linearizable; s: serializable, possibly stale", {
    default: "l",
    values: ["l", "s"],
    ...options,
  });

/** @throws ExitError 4 for an unknown value */
export function isSerializable(flags: Flags): boolean {
  const consistency = flags.string("consistency");
  if (consistency !== "s" && consistency !== "l") {
    throw new ExitError(BAD_FEATURE, `unknown consistency flag ${quote(consistency)}`);
  }
  return consistency === "s";
}

// The flags of `revert` and `import`. They are apart from the undo, which the help does not load.
import { flag } from "@etcd-ts/cli";

/** @param leaseChoices what can be done with keys whose lease has ended, in addition to skipping them */
export const changeFlags = (...leaseChoices: readonly string[]) => [
  flag.bool("dry-run", "print the changes without making them"),
  flag.bool("keep-existing", "only restore missing keys; leave existing keys unchanged"),
  flag.string("ended-leases", `what to do with a key whose lease no longer exists: skip, ${leaseChoices.join(", ")}`, {
    default: "skip",
    values: ["skip", ...leaseChoices],
  }),
  flag.uint("rate", "maximum number of keys to write per second; 0 means no limit"),
  flag.uint("unchanged-since", "skip keys that have changed after this revision"),
  flag.bool("overwrite", "also write the keys that have changed since an earlier run of the same command"),
  flag.bool("yes", "do not ask for confirmation on a terminal"),
];

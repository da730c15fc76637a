// Warnings about the content of a restored database.
import { identifyDatabase, openStore, readKeyValue } from "@etcd-ts/server/storage";
import type { CommandContext } from "../../context.ts";

/** The oldest rows of a store of Kubernetes are the objects that it creates at its first start. */
const ROWS_EXAMINED = 10_000;

/** An API server that sees the revision go back keeps its cache, and goes on listing objects that no longer exist. */
export async function warnOfStaleCaches({ io }: CommandContext, file: string): Promise<void> {
  const { isKubernetesValue } = await import("@etcd-ts/kubernetes");
  if (!hasValue(file, isKubernetesValue)) return;
  io.err.write(
    "Warning: this is Kubernetes data, and its revision goes back. API servers and controllers that keep " +
      "running will list objects that no longer exist. Restore with --bump-revision 1000000000 --mark-compacted, " +
      "or restart all of them.\n",
  );
}

/** A restore keeps the alarms, as etcd's does. */
export function warnOfAlarms({ io }: CommandContext, alarms: readonly string[]): void {
  if (alarms.length === 0) return;
  io.err.write(
    `Warning: the snapshot has the alarm ${alarms.join(" and ")}. The restored cluster refuses writes until you run ` +
      "`etcdctl alarm disarm`.\n",
  );
}

function hasValue(file: string, test: (value: Uint8Array) => boolean): boolean {
  using store = openStore(file, identifyDatabase(file, { acceptsDamagedHash: true }).kind);
  const rows = store.cursor("key");
  for (let count = 0; count < ROWS_EXAMINED && rows.next(); count++) {
    try {
      if (test(readKeyValue(rows.value).value)) return true;
    } catch {
      // --skip-hash-check restores damaged rows too.
    }
  }
  return false;
}

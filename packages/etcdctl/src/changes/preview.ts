// Prints the changes of a plan for --dry-run.
import type { KeyValue } from "@etcd-ts/client/wire";
import type { Plan, WantedState } from "@etcd-ts/undo";
import type { Printer } from "../print/printer.ts";

/** No format shows the data of a Secret of Kubernetes: the simple one shows its fields, and the others omit its value. */
export async function printPreview(printer: Printer, plan: Plan, { contentOf }: WantedState): Promise<void> {
  const { isSecret, readKubernetes, readWithoutSecrets } = await import("@etcd-ts/kubernetes");
  const withoutSecret = (kv: KeyValue | undefined): KeyValue | undefined =>
    kv && isSecret(readKubernetes(kv.value)) ? { ...kv, value: new Uint8Array(0) } : kv;
  for (const { change } of plan) {
    const { kv, prevKv } = change;
    if (printer.isForPeople) {
      const readObject = (value: Uint8Array) => readWithoutSecrets(contentOf?.(kv.key, value) ?? value);
      // Beside a value that is no object, one in JSON would be compared as text.
      const isMixed = prevKv && (readObject(prevKv.value) === undefined) !== (readObject(kv.value) === undefined);
      const hasSecret = isMixed && [prevKv, kv].some(({ value }) => isSecret(readObject(value)));
      printer.print("preview", hasSecret ? { ...change, prevKv: undefined } : change, { readObject });
    } else printer.print("preview", { ...change, kv: withoutSecret(kv), prevKv: withoutSecret(prevKv) });
  }
}

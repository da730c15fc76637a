// `revert --namespace` and `revert --object`: brings back what is missing of a namespace or an object of Kubernetes.
import { createHash } from "node:crypto";
import { fromBytes, toBytes } from "@etcd-ts/cli";
import { findTarget, keyOf, type parseObjectName, review, select } from "@etcd-ts/kubernetes";
import { prefixRange } from "../../args/keys.ts";
import { type ChangeOptions, GROUP_KEYS, makeChanges } from "../../changes/index.ts";
import type { CommandContext, Connected, CtlClient } from "../../context.ts";
import { withConsequence } from "../../errors.ts";
import { explainedFailure } from "../../failure/outage.ts";
import { clusterSource } from "../../sources/cluster.ts";
import type { OpenSource } from "./keys.ts";
import { type KubernetesOptions, readCluster } from "./kubernetes.ts";
import { rescuedKeys } from "./rescued-keys.ts";
import { rescueUndoText } from "./undo.ts";

export interface RescueOptions extends KubernetesOptions {
  /** Empty for an object of the whole cluster. */
  readonly namespace: string;
  /** Undefined for the whole namespace. */
  readonly object: ReturnType<typeof parseObjectName> | undefined;
  /** Undefined for the cluster's own history. */
  readonly openSource: OpenSource | undefined;
  /** 0 for the one at which the source was opened; undefined for the one before the deletion. */
  readonly revision: number | undefined;
  readonly changes: ChangeOptions;
}

/** @throws ExitError */
export async function rescue(
  context: CommandContext,
  connected: Connected<CtlClient>,
  options: RescueOptions,
): Promise<void> {
  const { namespace, object, openSource, encryption, excluded, report } = options;
  const prepare = async () => {
    const first = await readCluster(connected, options);
    const target = await findTarget(first, namespace, object);
    const scope = prefixRange(toBytes(`${target.place.prefix}/`));
    await using source = (await openSource?.()) ?? clusterSource(context, connected, { scope, isStrict: true });
    const keys = await rescuedKeys(source, { target, encryption, given: options.revision, report });
    return { target, keys, selection: select(first, target, keys) };
  };
  const { target, keys, selection } = await prepare().catch(async (error: unknown) => {
    throw withConsequence(await explainedFailure(connected, error), "nothing was changed");
  });
  const selected = new Set(selection.objects.map(({ key }) => key));
  const wanted = keys.filter(({ key }) => selected.has(fromBytes(key)));
  const hash = wanted.reduce((sum, { key, state }) => sum.update(key).update(state?.value ?? ""), createHash("sha256"));
  const found = { ...options, prefix: target.place.prefix };
  await makeChanges(
    context,
    connected,
    {
      id: `rescue ${hash.digest("hex")}`,
      readableKey: toBytes(keyOf(target.place)),
      keepsExisting: true,
      contentOf: (key, value) => encryption.opened(key, value),
      *groups() {
        for (let at = 0; at < wanted.length; at += GROUP_KEYS) yield wanted.slice(at, at + GROUP_KEYS);
      },
      // Reading the source may have taken minutes.
      arrange: async (changes) =>
        review(changes(), { cluster: await readCluster(connected, found), excluded, report, selection }),
      undoText: (before) => rescueUndoText(context, connected, { ...found, target, before, keys: selected }),
    },
    options.changes,
  );
}

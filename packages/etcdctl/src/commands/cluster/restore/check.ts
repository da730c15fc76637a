// All that a restore does before its confirmation prompt. The cluster keeps running, and only one host gets the snapshot.
import { report, sentence, warning } from "@etcd-ts/cli";
import type { ClusterAccess } from "../../../hosts/cluster-access.ts";
import type { Machine } from "../../../hosts/machine.ts";
import type { Session } from "../../../hosts/session.ts";
import { onAll } from "../../../hosts/steps.ts";
import { connectHosts, type HostOptions } from "../common/connect.ts";
import { recordedFacts } from "../job/record.ts";
import { UNCHANGED } from "../job/roll-back.ts";
import { COPY, copyToAll, refuseOwnCopy, removeCopy } from "../job/snapshot-copy.ts";
import { examineJob, isUnfinished, type Job, runningHeldReport } from "../job/state.ts";
import { requireAllHosts } from "./missing-hosts.ts";
import { type Preview, type PreviewOptions, plannerAmong, preview, previewReport } from "./plan.ts";
import { requireDirectories } from "./preflight.ts";
import { refuseRepetition, refuseRunningPatroni } from "./unattended.ts";
import { reachReport } from "./verify.ts";

export type RestoreOptions = PreviewOptions & HostOptions;

export interface Checked extends Preview {
  readonly access: ClusterAccess;
  /** The job whose records the hosts have. */
  readonly job: Job | undefined;
}

async function removeCopies(session: Session, machines: readonly Machine[]): Promise<void> {
  await onAll(machines, async ({ host }) => {
    if (await removeCopy(host)) return;
    const text = `${host.address}:${COPY} may be left. Delete it, because it has all secrets of the cluster.`;
    report(session.context.io.err, warning(text));
  });
}

/** Prints the plan. @param copies gets the removal of the snapshot from the hosts @throws HostError if it must not begin */
export async function check(session: Session, options: RestoreOptions, copies: AsyncDisposableStack): Promise<Checked> {
  const { snapshot, invocation } = options;
  const earlier = [UNCHANGED, sentence("An earlier job is unfinished. `etcdctl cluster doctor` says how to end it.")];
  session.stateOnFailure = UNCHANGED;
  let hasRecord = false;
  const { machines, access } = await connectHosts(session, options, {
    async afterLogin(host) {
      await refuseOwnCopy(host, snapshot);
      const facts = await recordedFacts(host);
      hasRecord ||= facts.length > 0;
      if (hasRecord) session.stateOnFailure = earlier;
      return facts;
    },
    requireHosts: (examined, unreached) => requireAllHosts(examined, unreached, { invocation, hasRecord }),
  });
  await requireDirectories(machines);
  const job = await examineJob(machines);
  session.stateOnFailure = isUnfinished(job) ? earlier : UNCHANGED;

  const planner = plannerAmong(machines);
  copies.defer(() => removeCopies(session, machines));
  await copyToAll([planner], snapshot, (line) => session.say(line));
  session.say(sentence("Checking the snapshot and each host"));
  const previewed = await preview(machines, options, { planner, job, access });
  if (session.isUnattended) {
    refuseRepetition(previewed, access, invocation);
    refuseRunningPatroni(previewed);
  }

  session.say(previewReport(previewed, options, access), await runningHeldReport(job), reachReport(access, machines));
  return { ...previewed, access, job };
}

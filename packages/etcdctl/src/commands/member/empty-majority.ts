// Reinstalled hosts can found an empty cluster that lists the last member with data as a failed one.
import { ERROR, ExitError, hexId, terminalText } from "@etcd-ts/cli";
import { Maintenance, type Member } from "@etcd-ts/client/wire";
import type { CommandContext } from "../../context.ts";
import { NOTHING_CHANGED } from "../../maintenance/plan.ts";
import { latestRevision, type Survey } from "../../maintenance/survey.ts";

/** @throws ExitError if the cluster has never had a key, while another one at the endpoints or at `old` has */
export async function refuseEmptyMajority(context: CommandContext, found: Survey, old: Member): Promise<void> {
  if (latestRevision(found) !== 1) return;
  const clusterId = found.voters[0]?.status.header?.clusterId ?? 0n;

  await using connected = await context.connect({ isProbe: true, cluster: "any" });
  const { client, timeoutMs } = connected;
  const given = client.endpoints.map((endpoint) => endpoint.trim());
  // A member that the survey has heard from in this cluster, or could not connect to, has nothing to add.
  const known = [
    ...[...found.voters, ...found.learners].map(({ endpoint }) => endpoint),
    ...found.silent.flatMap(({ member, barrier }) => (barrier === "no connection" ? member.clientUrls : [])),
  ];
  const checks = [...new Set([...given, ...old.clientUrls])]
    .filter((endpoint) => !known.includes(endpoint))
    .map(async (endpoint) => {
      const status = await client.call(Maintenance.methods.status, {}, { timeoutMs, endpoint }).catch(() => undefined);
      const header = status?.header;
      if (!header || header.clusterId === clusterId || header.revision <= 1) return;
      throw new ExitError(
        ERROR,
        `cluster ${hexId(clusterId)} has never had a key, while ${terminalText(endpoint)} has revision ${header.revision} of cluster ${hexId(header.clusterId)}, ` +
          `and may have the last copy of your data; ${NOTHING_CHANGED}. \`etcdctl doctor\` compares the two. If you do not need that data, stop that etcd first`,
      );
    });
  await Promise.all(checks);
}

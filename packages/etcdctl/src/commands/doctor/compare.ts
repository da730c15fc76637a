// Compares the data of the members: always their revisions, and on request the hashes of their keys.
import { setTimeout as delay } from "node:timers/promises";
import type { StatusResponse } from "@etcd-ts/client/wire";
import type { Connected } from "../../context.ts";
import type { MemberMeasurements } from "./measurements.ts";
import {
  type Compared,
  compareHashes,
  type Comparison,
  type Difference,
  pairsOf,
  statusOf,
} from "../../members/hashes.ts";
import { areLevel, progressOf, proveBehind } from "./progress.ts";

/** Under constant writes, the members are asked until a round falls between two writes. */
const ROUNDS_MAX = 200;
const ROUND_PAUSE_MS = 5;
const SAMPLING_MS_MAX = 3_000;

export async function compareMembers(
  connected: Connected,
  measured: readonly MemberMeasurements[],
  { comparesHashes }: { readonly comparesHashes: boolean },
): Promise<Comparison> {
  const members = measured.flatMap(({ name, id, endpoint, isLearner, status }) =>
    id !== undefined && endpoint !== undefined && status?.last.header?.memberId === id
      ? { name, id, endpoint, isLearner, dbSize: status.last.dbSize }
      : [],
  );
  // Behind a load balancer, another member may have answered for a voter.
  const isEveryVoter = measured.every(
    ({ id, isLearner, status, answeredBy }) =>
      isLearner || !(status || answeredBy) || members.some((each) => each.id === id),
  );
  if (members.length < 2) return { differences: [], unchecked: [], areHashesEqual: comparesHashes && isEveryVoter };
  const revisions = await compareRevisions(connected, members);
  if (!comparesHashes || revisions.differences.length > 0) return revisions;
  const hashes = await compareHashes(connected, members);
  return isEveryVoter ? hashes : { ...hashes, areHashesEqual: false };
}

async function compareRevisions(connected: Connected, members: readonly Compared[]): Promise<Comparison> {
  const samples = members.map((member) => ({ member, statuses: [] as StatusResponse[] }));
  const differences: Difference[] = [];
  let open = pairsOf(samples);
  const endMs = performance.now() + SAMPLING_MS_MAX;
  for (let round = 0; round < ROUNDS_MAX && open.length > 0 && performance.now() < endMs; round++) {
    if (round > 0) await delay(ROUND_PAUSE_MS);
    await Promise.all(
      samples.map(async ({ member, statuses }) => {
        for (let i = 0; i < 2; i++) {
          const status = await statusOf(connected, member);
          if (!status) return;
          statuses.push(status);
        }
      }),
    );
    open = open.filter(([a, b]) => {
      const [first, second] = [progressOf(a.statuses), progressOf(b.statuses)];
      const firstGap = proveBehind(first, second);
      const gap = firstGap ?? proveBehind(second, first);
      if (!gap) return !areLevel(first, second);
      const [behind, ahead] = firstGap ? [a.member, b.member] : [b.member, a.member];
      const evidence = `at log index ${gap.lower.index}, ${behind.name} has revision ${gap.lower.revision} and ${ahead.name} has ${gap.higher.revision}`;
      differences.push({ ids: [behind.id, ahead.id], by: "revision", evidence });
      return false;
    });
  }
  const names = [...new Set(open.flat().map(({ member }) => member.name))].join(", ");
  const unchecked = `revisions of ${names}: the members were never seen at the same log index; --hashes compares their data`;
  const undecided = open.map(([a, b]) => [a.member.id, b.member.id] as const);
  return { differences, undecided, unchecked: open.length > 0 && differences.length === 0 ? [unchecked] : [] };
}

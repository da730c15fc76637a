import { EtcdError } from "@etcd-ts/client/wire";
import { expect, test } from "vitest";
import { changes, fakeCluster, urls } from "../testing/cluster.ts";
import { type Answers, etcdctl, header } from "../testing/harness.ts";

const DEFRAG = ["defrag", "--cluster", "--when=size > 0"];
const RECOVER = ["space", "recover"];

/** Returns a cluster whose statuses `change` may alter or refuse. */
function withStatus(change: (index: number) => object | undefined, answers: Answers = {}): Answers {
  const cluster = fakeCluster(answers);
  return {
    ...cluster,
    Status: (request, options) => ({
      ...(cluster["Status"]?.(request, options) as object),
      ...change(urls.indexOf(options.endpoint ?? "")),
    }),
  };
}

const membersWith = (change: (index: number) => object) => ({
  MemberList: () => ({
    members: urls.map((url, i) => ({ id: BigInt(i + 1), name: `m${i}`, clientUrls: [url], ...change(i) })),
  }),
});
const defragmented = ({ calls }: Awaited<ReturnType<typeof etcdctl>>) =>
  changes(calls).filter((each) => each.startsWith("Defragment"));

test.each([[DEFRAG], [RECOVER]])("%s skips a learner, whether it answers or not", async (words) => {
  for (const clientUrls of [[urls[1]], []]) {
    const answers = fakeCluster(membersWith((i) => (i === 1 ? { isLearner: true, clientUrls } : {})));
    const outcome = await etcdctl(words, { answers });
    expect([outcome.exit, defragmented(outcome)]).toEqual([0, ["Defragment 2", "Defragment 0"]]);
    expect(outcome.err).toContain("Skipping the learner, member 2 (m1)");
  }
});

test("space recover warns that a full learner will raise the alarm again", async () => {
  const answers = fakeCluster(membersWith((i) => ({ isLearner: i === 1 })));
  expect((await etcdctl(RECOVER, { answers })).err).toContain("it raises the alarm again at the next write");
});

test.each([[DEFRAG], [RECOVER], [["member", "replace", "3"]]])("%s needs root, also for a dry run", async (words) => {
  const answers = fakeCluster({ RoleList: () => Promise.reject(new EtcdError("PermissionDenied")) });
  for (const more of [[], ["--dry-run"]]) {
    const { err, calls } = await etcdctl([...words, ...more], { answers });
    expect(err).toContain(
      "Error: etcdserver: permission denied: this command needs a --user with the root role; nothing was changed\n",
    );
    expect(changes(calls)).toEqual([]);
  }
});

test.each([[DEFRAG], [RECOVER]])("%s refuses a member that has the right ID in another cluster", async (words) => {
  const foreign = { header: { ...header(1), clusterId: 0xbadn, memberId: 3n }, leader: 3n };
  const MemberList = () => ({ header: header(7), ...membersWith(() => ({})).MemberList() });
  const answers = withStatus((i) => (i === 2 ? foreign : undefined), { MemberList });
  for (const more of [[], ["--dry-run"]]) {
    const { err, calls } = await etcdctl([...words, ...more], { answers });
    expect(err).toBe(
      `Error: member 3 (m2) does not answer at ${urls[2]}: a member of another cluster (bad) answers there; nothing was changed\n`,
    );
    expect(changes(calls)).toEqual([]);
  }
});

test("a member that dies after its turn stops the next step, and is named", async () => {
  // The surveys are: the first, after compactions, before the first step, after it, and before the second step.
  let surveys = 0;
  const answers = withStatus((i) => {
    if (i === 1 && ++surveys > 4) throw new Error("connection refused");
    return undefined;
  });
  const outcome = await etcdctl([...DEFRAG, "--pause=1ms"], { answers });
  expect(outcome.out).toContain(`${urls[1]}: defragmented from`);
  expect(defragmented(outcome)).toEqual(["Defragment 1"]);
  expect(outcome.err).toMatch(/\nError: member 2 \(m1\) does not answer .* 2 members not yet defragmented\n$/);
});

test("a member that becomes the leader during the run is defragmented last", async () => {
  let leader = 1n;
  const Defragment = () => {
    leader = 3n;
    return {};
  };
  const outcome = await etcdctl(DEFRAG, { answers: withStatus(() => ({ leader }), { Defragment }) });
  expect(defragmented(outcome)).toEqual(["Defragment 1", "Defragment 0", "Defragment 2"]);
});

test("members that advertise the same URL are found through --endpoints, and never mistaken for each other", async () => {
  const answers = fakeCluster(membersWith(() => ({ clientUrls: [urls[0]] })));
  const refused = await etcdctl([...DEFRAG, `--endpoints=${urls[0]}`], { answers });
  expect(refused.err).toContain("member 2 (m1) does not answer at http://127.0.0.1:1: member 1 answers there");
  const found = await etcdctl([...DEFRAG, `--endpoints=${urls}`], { answers });
  expect(defragmented(found)).toEqual(["Defragment 1", "Defragment 2", "Defragment 0"]);
});

test("defrag --when takes the quota from a status that has it", async () => {
  const answers = withStatus((i) => ({ dbSizeQuota: i === 2 ? 1_100_000 : 9_000_000 }));
  expect(defragmented(await etcdctl(["defrag", "--cluster", "--when=size > 80%"], { answers }))).toEqual([
    "Defragment 2",
  ]);
});

test("space recover --dry-run does not approve a cluster with the CORRUPT alarm", async () => {
  const answers = withStatus((i) => ({
    header: { ...header(7), memberId: BigInt(i + 1) },
    errors: ["memberID:1 alarm:CORRUPT "],
  }));
  const { exit, err } = await etcdctl([...RECOVER, "--dry-run"], { answers });
  expect([exit, err]).toEqual([1, expect.stringContaining("CORRUPT")]);
});

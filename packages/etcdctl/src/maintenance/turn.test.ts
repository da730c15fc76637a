import { StatusResponse } from "@etcd-ts/client/wire";
import { describe, expect, test, vi } from "vitest";
import { changes, fakeCluster, urls } from "../testing/cluster.ts";
import { type Answers, etcdctl } from "../testing/harness.ts";
import { decideTurn, type TurnFacts, type TurnPolicy } from "./turn.ts";

const DAY = 86_400;
const SHORT = Array.from({ length: 300 }, (_, i) => i + 1);

describe.for(["defrag --cluster --when=size>0", "space recover"])("%s", (line) => {
  async function run({
    turnMs = 10,
    usedBytes = 1_000,
    flags = [] as string[],
    isRefused = false,
    ttls = [10, 300] as number[] | Error,
  }) {
    let nowMs = 0;
    using _ = vi.spyOn(performance, "now").mockImplementation(() => nowMs);
    const cluster = fakeCluster();
    const answers: Answers = {
      ...cluster,
      Status: (...args) => ({
        ...(cluster["Status"]!(...args) as object),
        dbSize: 5e8,
        dbSizeInUse: usedBytes,
        dbSizeQuota: 2e9,
      }),
      LeaseLeases: () =>
        ttls instanceof Error ? Promise.reject(ttls) : { leases: ttls.map((ttl) => ({ id: BigInt(ttl) })) },
      LeaseTimeToLive: ({ id }) => ({ id, grantedTtl: Number(id) }),
      MoveLeader: () => (isRefused ? Promise.reject(new Error("timed out")) : {}),
      Defragment: () => {
        nowMs += turnMs;
        return {};
      },
    };
    const outcome = await etcdctl([...line.split(" "), ...flags], { answers });
    return { ...outcome, ofLeader: changes(outcome.calls).filter((each) => each.endsWith(" 0")) };
  }

  test.for([
    ["keeps the leader of a small cluster", {}, false],
    ["hands over after a slow follower", { turnMs: 1_100 }, true],
    ["hands over before a large leader", { usedBytes: 101e6 }, true],
    ["hands over on request", { flags: ["--move-leader"] }, true],
    ["hands over without leases", { turnMs: 1_100, ttls: [] }, true],
    ["hands over on request despite a long lease", { flags: ["--move-leader"], ttls: [DAY] }, true],
    ["keeps the leader for a lease of over five minutes", { turnMs: 1_100, ttls: [10, 301] }, false],
    ["keeps the leader for a long lease that is about to expire", { turnMs: 1_100, ttls: [DAY, ...SHORT] }, false],
    ["keeps a slow leader on request", { turnMs: 1_100, usedBytes: 101e6, flags: ["--move-leader=false"] }, false],
  ] as [string, object, boolean][])("%s", async ([, options, moves]) => {
    expect(await run(options)).toMatchObject({
      exit: 0,
      ofLeader: [...(moves ? ["MoveLeader 0"] : []), "Defragment 0"],
    });
  });

  test("reports an automatic handover only on standard error", async () => {
    const { out, err } = await run({ turnMs: 1_100 });
    expect(err).toContain(`${urls[0]} has handed its leadership to ${urls[1]}, because another member took 1.1 s.\n`);
    expect(out).toBe((await run({})).out);
  });

  test("stops reading leases when it has found a long one", async () => {
    const { ofLeader, calls } = await run({ turnMs: 1_100, ttls: [...SHORT, DAY] });
    expect(ofLeader).toEqual(["Defragment 0"]);
    expect(calls.filter(({ method }) => method === "LeaseTimeToLive").length).toBeLessThan(100);
  });

  test("reads only the leases that expire last if there are very many", async () => {
    const { ofLeader, calls } = await run({ turnMs: 1_100, ttls: [...Array(2_000).fill(10), ...SHORT] });
    expect(ofLeader).toEqual(["MoveLeader 0", "Defragment 0"]);
    expect(calls.filter(({ method }) => method === "LeaseTimeToLive")).toHaveLength(2_000);
  });

  test("says that the leader stays only after a turn of over five seconds", async () => {
    const kubernetes = { usedBytes: 101e6, ttls: [15, 3_660] };
    expect((await run({ ...kubernetes, turnMs: 5_000 })).err).toBe((await run({})).err);
    const { err } = await run({ ...kubernetes, turnMs: 5_100 });
    expect(err).toMatch(/keeps its leadership.*lease e4c \(3660 s\).*add --move-leader\./);
  });

  test("keeps the leader and goes on if the leases cannot be read", async () => {
    const { exit, err, ofLeader } = await run({ turnMs: 1_100, ttls: new Error("permission denied") });
    expect([exit, ofLeader]).toEqual([0, ["Defragment 0"]]);
    expect(err).toContain("cannot be read (permission denied)");
  });

  test("goes on after a failed handover, unless the user has asked for it", async () => {
    const automatic = await run({ turnMs: 1_100, isRefused: true });
    expect(automatic).toMatchObject({ exit: 0, ofLeader: ["MoveLeader 0", "Defragment 0"] });
    expect(automatic.err).toContain("could not hand its leadership over (timed out)");
    expect(await run({ flags: ["--move-leader"], isRefused: true })).toMatchObject({
      exit: 1,
      ofLeader: ["MoveLeader 0"],
    });
  });

  test("announces the handover of a large leader in a dry run", async () => {
    const { err, ofLeader } = await run({ usedBytes: 101e6, flags: ["--dry-run"] });
    expect([ofLeader, err]).toEqual([[], expect.stringContaining("would hand its leadership over")]);
  });

  test("announces no handover in a dry run if a lease is long", async () => {
    const { err } = await run({ usedBytes: 101e6, flags: ["--dry-run"], ttls: [DAY] });
    expect(err).not.toContain("leadership");
  });
});

const policy: TurnPolicy = { goal: { kind: "recover", alarmPercent: undefined }, handover: "before a long turn" };
const tightLeader: TurnFacts = {
  status: StatusResponse.create({ dbSize: 90e6, dbSizeInUse: 90e6 }),
  quota: 2.1e9,
  isOwnServer: false,
  sizes: "exact",
  canHandOver: true,
  slowestMs: 5_000,
};

test("decideTurn() names the quota only for a member that is near it", () => {
  expect(decideTurn(tightLeader, policy)).toEqual({ kind: "skip", reason: "it has little to release" });
  expect(decideTurn({ ...tightLeader, quota: 1e8 }, policy)).toEqual({
    kind: "skip",
    reason: expect.stringContaining("beyond its quota"),
  });
});

test("decideTurn() lets a slow leader of etcd-ts keep its leadership", () => {
  expect(decideTurn({ ...tightLeader, isOwnServer: true }, policy)).toEqual({ kind: "defragment" });
});

import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { HealthMonitor, MemberHealth, type Status } from "./health.ts";
import { PROBE_TIMEOUT_MS } from "./limits.ts";
import { Code } from "./wire/index.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const NO_LEADER = { code: Code.Unavailable, details: "etcdserver: no leader" };
type Behaviour = "well" | "frozen" | "leaderless" | "sending";

/** Members that behave as given, with a read and a write open on the first. */
function cluster(...behaviours: Behaviour[]) {
  const members = behaviours.map((_, i) => {
    let bytes = 0;
    const probe = async (): Promise<Status> => {
      if (behaviours[i] === "frozen" || behaviours[i] === "sending") {
        await new Promise((resolve) => setTimeout(resolve, PROBE_TIMEOUT_MS));
        return { code: Code.DeadlineExceeded, details: "" };
      }
      bytes++;
      return behaviours[i] === "well" ? { code: Code.Ok, details: "" } : NO_LEADER;
    };
    const bytesRead = () => (behaviours[i] === "sending" ? ++bytes : bytes);
    return new MemberHealth({ endpoint: `m${i}`, bytesRead, probe });
  });
  const first = members[0] as MemberHealth;
  const abandoned: string[] = [];
  for (const isRepeatable of [true, false]) {
    first.calls.add({ isRepeatable, abandon: ({ message }) => abandoned.push(message) });
  }
  first.noteRequest();
  new HealthMonitor(() => members).start();
  return { first, abandoned, behaviours };
}

it.each([
  ["frozen", "does not answer"],
  ["leaderless", "cannot reach a quorum"],
] as const)("reads leave a %s member soon, and writes fail later", async (behaviour, problem) => {
  const { first, abandoned } = cluster(behaviour, "well");
  await vi.advanceTimersByTimeAsync(2_500);
  expect(first.rank).toBeGreaterThan(0);
  expect(abandoned).toEqual([`the member at m0 ${problem}`]);
  await vi.advanceTimersByTimeAsync(5_000);
  expect(abandoned[1]).toBe(`the member at m0 ${problem}; the call may or may not have been executed`);
});

it.each<Behaviour[]>([
  ["frozen", "frozen"],
  ["leaderless", "leaderless"],
  ["frozen", "leaderless"],
  ["sending", "well"],
  ["well", "frozen"],
])("calls stay on a member that is %s beside one that is %s", async (...behaviours) => {
  const { abandoned } = cluster(...behaviours);
  await vi.advanceTimersByTimeAsync(60_000);
  expect(abandoned).toEqual([]);
});

it("a member that freezes under an idle stream is noticed", async () => {
  const { abandoned, behaviours } = cluster("well", "well");
  await vi.advanceTimersByTimeAsync(10_000);
  behaviours[0] = "frozen";
  await vi.advanceTimersByTimeAsync(5_000);
  expect(abandoned).toHaveLength(1);
});

it("a member is used again when it passes a probe", async () => {
  const { first, behaviours, abandoned } = cluster("leaderless", "well");
  await vi.advanceTimersByTimeAsync(2_500);
  behaviours[0] = "well";
  await vi.advanceTimersByTimeAsync(10_000);
  expect([first.rank, abandoned.length]).toEqual([0, 1]);
});

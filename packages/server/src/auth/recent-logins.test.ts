import { expect, it, vi } from "vitest";
import { VirtualClock } from "../lib/testing/virtual-clock.ts";
import { RECENT_LOGINS_MS } from "./limits.ts";
import type { PasswordJob } from "./password-job.ts";
import { withRecentLogins } from "./recent-logins.ts";

function setUp() {
  const clock = new VirtualClock();
  const bcrypt = vi.fn((job: PasswordJob) => job.kind === "compare" && job.hash === `hash of ${job.password}`);
  const run = withRecentLogins(bcrypt, clock);
  return { bcrypt, clock, compare: (password: string, hash: string) => run({ kind: "compare", password, hash }) };
}

it("runs bcrypt for a correct password once a minute, however often it is used", () => {
  const { bcrypt, clock, compare } = setUp();
  expect(compare("a", "hash of a")).toBe(true);
  clock.advance(RECENT_LOGINS_MS - 1);
  expect(compare("a", "hash of a")).toBe(true);
  expect(bcrypt).toHaveBeenCalledTimes(1);
  clock.advance(1);
  expect(compare("a", "hash of a")).toBe(true);
  expect(bcrypt).toHaveBeenCalledTimes(2);
});

it("runs bcrypt for every wrong password, and for the old password after a change", () => {
  const { bcrypt, compare } = setUp();
  compare("a", "hash of a");
  expect([compare("b", "hash of a"), compare("b", "hash of a"), compare("a", "hash of b")]).not.toContain(true);
  expect(bcrypt).toHaveBeenCalledTimes(4);
});

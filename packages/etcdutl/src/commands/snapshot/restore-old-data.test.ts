import { computeMemberId } from "@etcd-ts/server/storage";
import { expect, it } from "vitest";
import type { CommandContext } from "../../context.ts";
import { chosenToken } from "./restore-commands.ts";
import { checkAgainstOldData } from "./restore-old-data.ts";

/** The flags of a printed command that keeps the revision, so that only its token tells of an earlier run. */
const context = {
  flags: { changed: (name: string) => name === "snapshot-revision", number: () => 5 },
} as unknown as CommandContext;

function repeat(token: string, tokenOfOld: string, lastIndex: number): void {
  const peerUrls = ["http://a:1"];
  const own = {
    id: computeMemberId(peerUrls, { token: tokenOfOld }),
    name: "a",
    peerUrls,
    clientUrls: [],
    isLearner: false,
  };
  const plan = {
    snapshotName: "s.db",
    chosen: undefined,
    initialCluster: `a=${peerUrls}`,
    initialClusterToken: token,
    bump: { amount: 0n, reason: "" },
    dropsAlarms: false,
    snapshotRevision: 5,
  };
  checkAgainstOldData(context, plan, {
    memberDir: "m",
    database: undefined,
    revision: 9,
    members: [own],
    own,
    lastIndex,
  });
}

it("a printed command is refused only if etcd has run on its own result", () => {
  const token = chosenToken(context);
  expect(() => repeat(token, token, 2)).toThrow("already");
  expect(() => repeat(`${token}-1000`, `${token}-1000`, 2)).toThrow("already");
  expect(() => repeat(token, token, 1)).not.toThrow();
  expect(() => repeat(token, "another", 2)).not.toThrow();
  expect(() => repeat("typed", "typed", 2)).not.toThrow();
});

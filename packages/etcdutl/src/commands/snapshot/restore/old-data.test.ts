import { computeMemberId } from "@etcd-ts/server/storage";
import { expect, it } from "vitest";
import { checkAgainstOldData, generateToken } from "./old-data.ts";
import type { Restore } from "./source.ts";

/** Checks a printed command that keeps the revision, so that only its token tells of an earlier run. */
function repeat(token: string, tokenOfOld: string, lastIndex: number): void {
  const peerUrls = ["http://a:1"];
  const own = {
    id: computeMemberId(peerUrls, { token: tokenOfOld }),
    name: "a",
    peerUrls,
    clientUrls: [],
    isLearner: false,
  };
  const restore = {
    options: { snapshotName: "s.db", token, snapshotRevision: 5n },
    plan: { members: { urlsByName: new Map([["a", peerUrls]]) }, bump: { value: 0n } },
    old: { memberDir: "m", database: undefined, revision: 9, members: [own], own, lastIndex },
  };
  checkAgainstOldData(restore as unknown as Restore, 5);
}

it("a printed command is refused only if etcd has run on its own result", () => {
  const token = generateToken();
  expect(() => repeat(token, token, 2)).toThrow("already");
  expect(() => repeat(`${token}-1000`, `${token}-1000`, 2)).toThrow("already");
  expect(() => repeat(token, token, 1)).not.toThrow();
  expect(() => repeat(token, "another", 2)).not.toThrow();
  expect(() => repeat("typed", "typed", 2)).not.toThrow();
});

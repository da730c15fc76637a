import type { Member } from "@etcd-ts/server/storage";
import { expect, it } from "vitest";
import type { CommandContext } from "../../context.ts";
import { chooseLocalMember, chooseMembers } from "./restore-members.ts";

/** Returns the cluster that a restore in place makes of the old members, and the peer URLs that it warns of. */
function chosen(...old: (readonly [name: string, isLearner?: boolean])[]) {
  const members = old.map(([name, isLearner = false], i): Member => {
    return { id: BigInt(0xa1 + i), name, isLearner, peerUrls: [`http://m${i}:1`], clientUrls: [] };
  });
  let warnings = "";
  const write = (text: string) => {
    warnings += text;
  };
  const context = { flags: { changed: () => false, string: () => "" }, io: { err: { write } } };
  const { initialCluster, warn } = chooseMembers(context as unknown as CommandContext, undefined, members);
  warn();
  return [initialCluster, warnings.match(/http:\S+\d/g) ?? []];
}

it("a restore names members by their IDs if they share a name, so that they stay two members", () => {
  expect(chosen(["default"], ["default"], ["c"])).toEqual(["a1=http://m0:1,a2=http://m1:1,c=http://m2:1", []]);
});

it("a restore warns of a learner, which it leaves out, and of a voter that has never run", () => {
  expect(chosen(["a"], ["b", true])).toEqual(["a=http://m0:1", ["http://m1:1"]]);
  expect(chosen(["a"], [""])).toEqual(["a2=http://m1:1,a=http://m0:1", ["http://m1:1"]]);
  expect(chosen([""])).toEqual(["a1=http://m0:1", []]);
});

it("a learner becomes the only member of a restored cluster only if the flags say so", () => {
  const context = { flags: { changed: () => false } } as unknown as CommandContext;
  const own = { id: 2n, name: "b", isLearner: true, peerUrls: ["http://b:1"], clientUrls: [] };
  const initialCluster = "a=http://a:1";
  expect(chooseLocalMember(context, { initialCluster, origin: "the old data" }, own)).toBeUndefined();
  expect(chooseLocalMember(context, { initialCluster, origin: "the flags" }, own)).toMatchObject({ name: "a" });
});

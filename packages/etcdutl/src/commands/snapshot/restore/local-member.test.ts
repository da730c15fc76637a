// Two machines that restore the same member would vote twice, and one that forgets its peers would form its own cluster.
import type { Member } from "@etcd-ts/server/storage";
import { expect, it } from "vitest";
import { chooseLocalMember, clusterOf, isSameServer, memberLists } from "./members.ts";

const THREE = "a=http://a:1,b=http://b:1,b=http://b:2,c=http://c:1";
const NO_FLAGS = { name: undefined, peerUrls: undefined };
const member = (name: string, ...peerUrls: string[]): Member => ({
  id: 1n,
  name,
  peerUrls,
  clientUrls: [],
  isLearner: false,
});

it.each([
  ["--name, before all else", { name: "b" }, member("a", "http://a:1")],
  ["its typed URLs, before its old data", { peerUrls: "http://b:1,http://b:2" }, member("a", "http://a:1")],
  ["one of its old URLs, before its old name", {}, member("a", "http://b:2")],
  ["its old name, if it has moved", {}, member("b", "http://old:1")],
])("a machine finds its member by %s", (_, flags, own) => {
  const list = clusterOf({ value: THREE, origin: "the snapshot" });
  const { local, members } = chooseLocalMember({ ...NO_FLAGS, ...flags }, list, own);
  expect([local?.name.value, local?.peerUrls.value, members.value]).toEqual(["b", "http://b:1,http://b:2", THREE]);
});

it("a machine whose member is not listed takes no other's place", () => {
  const list = clusterOf({ value: THREE, origin: "the flags" });
  expect(chooseLocalMember(NO_FLAGS, list, member("d", "http://d:1"))).toEqual({ local: undefined, members: list });
});

it.each([
  ["the snapshot", "new=http://new:1"],
  ["the flags", "a=http://a:1"],
] as const)("the flags of this machine move the only member of %s to %s", (origin, expected) => {
  const list = clusterOf({ value: "a=http://a:1", origin });
  expect(chooseLocalMember({ name: "new", peerUrls: "http://new:1" }, list, undefined).members.value).toBe(expected);
});

it.each(["x,y", "x=y"])("a stored name such as %s does not turn into other members", (name) => {
  expect(memberLists(undefined, [], [member(name, "http://a:1")])).toMatchObject([{ value: "1=http://a:1" }]);
});

it("two servers with the default peer URL are the same only if they share their name and a client URL", () => {
  const server = (name: string, ...clientUrls: string[]) => ({ ...member(name, "http://localhost:2380"), clientUrls });
  const own = server("a", "http://a:1", "http://a:2");
  const moved = { ...server("a", "http://a:1"), peerUrls: ["http://a:3"] };
  const others = [moved, server("b", "http://a:1"), server("a", "http://b:1"), member("a", "http://b:1")];
  expect(others.map((other) => isSameServer(own, other))).toEqual([true, false, false, false]);
});

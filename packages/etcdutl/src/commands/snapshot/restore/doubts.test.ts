import { renderReport } from "@etcd-ts/cli";
import type { Member } from "@etcd-ts/server/storage";
import { expect, it } from "vitest";
import { doubtsAbout } from "./doubts.ts";
import type { ServedData } from "./old-data.ts";

const member = (id: bigint, url: string): Member => ({
  id,
  name: "a",
  peerUrls: [url],
  clientUrls: [],
  isLearner: false,
});
const login = (isAuthEnabled: boolean, hash: string) => ({
  access: { isAuthEnabled, rootPasswordHash: Buffer.from(hash) },
});
const DATA: ServedData = { members: [member(1n, "http://a:1")], own: undefined, v2Keys: [], ...login(true, "x") };
type Change = Partial<ServedData>;

const textOf = (snapshot: Change, old: Change): string =>
  renderReport({}, doubtsAbout({ ...DATA, ...snapshot }, { ...DATA, ...old }));

it.each<[string, Change, Change]>([
  ["the cluster was restored since", {}, { members: [member(2n, "http://a:1")] }],
  ["the member has moved since", {}, { members: [member(1n, "http://b:1")] }],
  ["etcd's restore has left the default member", {}, { members: [member(2n, "http://localhost:2380")] }],
  ["the old data cannot be read", login(false, ""), { members: [], access: undefined }],
  ["no password is needed", login(false, "x"), login(false, "y")],
])("a restore has no doubt about its snapshot if %s", (_, snapshot, old) => {
  expect(textOf(snapshot, old)).toBe("");
});

it.each<[string, Change, Change]>([
  ["shares no member", { members: [member(2n, "http://a:2")] }, {}],
  ["off in the snapshot", login(false, ""), {}],
  ["password of root", login(true, "y"), {}],
  ['v2 API: "/leader"', {}, { v2Keys: ["/leader"] }],
])("a restore has one warning that says: %s", (text, snapshot, old) => {
  expect(textOf(snapshot, old)).toMatch(new RegExp(`^Warning: .*${text}.*\n$`));
});

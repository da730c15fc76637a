import { expect, test } from "vitest";
import { InternalRaftRequest } from "../../pb/etcdserverpb.ts";
import { raftRequestText } from "./request-text.ts";

test.each([
  { authenticate: { name: "reader", password: "secret", simpleToken: "secret" } },
  { authUserAdd: { name: "reader", password: "secret", hashedPassword: "secret" } },
  { authUserChangePassword: { name: "reader", password: "secret", hashedPassword: "secret" } },
])("raftRequestText() includes the user name, but no password or token: %j", (request) => {
  const text = raftRequestText(InternalRaftRequest.create(request));
  expect(text).toContain("name:reader");
  expect(text).not.toContain("secret");
});

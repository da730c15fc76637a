import { startProgress } from "@etcd-ts/cli";
import { EtcdError } from "@etcd-ts/client/wire";
import { expect, test, vi } from "vitest";
import { etcdctl } from "../../testing/harness.ts";

vi.mock("@etcd-ts/cli", { spy: true });

test("no spinner starts before the login, which may ask for a password", async () => {
  const answers = { MemberList: () => Promise.reject(new EtcdError("AuthFailed")) };
  const { err } = await etcdctl(["doctor", "--user=root"], { answers, isTerminal: true });
  expect(err).toContain("authentication failed");
  expect(startProgress).not.toHaveBeenCalled();
});

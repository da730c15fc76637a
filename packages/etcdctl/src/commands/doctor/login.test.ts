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

test("doctor advises a voter if --user cannot log in at a learner", async () => {
  const answers = {
    MemberList: () => Promise.reject(new EtcdError("NotSupportedForLearner")),
    Status: () => Promise.reject(new EtcdError("UserEmpty")),
  };
  const words = ["doctor", "--user=root:pw", "--endpoints=127.0.0.1:1", "--interval=1ms", "-w", "json"];
  const { findings } = JSON.parse((await etcdctl(words, { answers })).out);
  expect(findings).toMatchObject([{ step: "permission", next: "etcdctl doctor --endpoints VOTER" }]);
});

import { ConnectionError, EtcdError, RpcError } from "@etcd-ts/client";
import { Code } from "@etcd-ts/client/wire";
import { expect, test } from "vitest";
import type { CommandContext } from "../../context.ts";
import { DEADLINE_TEXT, exitWith } from "../../errors.ts";
import { BAD_CONNECTION } from "../../exit.ts";
import { healthyEndpoint } from "./healthy-endpoint.ts";

const timeout = (cause?: Error) => new RpcError(Code.DeadlineExceeded, DEADLINE_TEXT, { cause });

/** Each failed login takes the dial timeout of 2 s; the command has 5 s. */
function choose(failures: Error[], clusterIds: Record<string, bigint> = { "a:1": 1n }) {
  let nowMs = 0;
  const client = {
    endpoints: Object.keys(clusterIds),
    call: async (_method: unknown, _request: unknown, { endpoint = "" }) => ({
      header: { clusterId: clusterIds[endpoint], memberId: 1n },
      errors: [],
    }),
  };
  return healthyEndpoint({
    io: { now: () => nowMs },
    flags: { milliseconds: (name: string) => (name === "dial-timeout" ? 2_000 : 5_000) },
    async connectFully() {
      nowMs += 2_000;
      if (failures.length > 0) throw exitWith(BAD_CONNECTION, failures.shift());
      return { client, [Symbol.asyncDispose]: async () => {} };
    },
  } as unknown as CommandContext);
}

test("the login for a snapshot outlasts an election", async () => {
  expect(await choose([timeout(), timeout()])).toBe("a:1");
});

test("a wrong password is not tried again", async () => {
  await expect(choose([new EtcdError("AuthFailed")])).rejects.toThrow(/^etcdserver: authentication failed/);
});

test("the error says why no connection was made", async () => {
  const failures = Array(3).fill(timeout(new ConnectionError("a:1", "certificate has expired")));
  await expect(choose(failures)).rejects.toMatchObject({
    exitCode: 5,
    message: expect.stringContaining("has expired"),
  });
});

test("endpoints of two clusters give no snapshot", async () => {
  await expect(choose([], { "a:1": 1n, "b:1": 2n })).rejects.toThrow("different clusters: a:1 is in 1, b:1 is in 2");
});

import { ConnectionError, EtcdError, RpcError } from "@etcd-ts/client";
import { Code } from "@etcd-ts/client/wire";
import { expect, test } from "vitest";
import type { CommandContext, ConnectOptions } from "../../context.ts";
import { DEADLINE_TEXT, exitWith } from "../../errors.ts";
import { BAD_CONNECTION } from "../../exit.ts";
import { emptyEtcdAlone } from "../../testing/cluster.ts";
import { healthyEndpoint } from "./healthy-endpoint.ts";

const timeout = (cause?: Error) => new RpcError(Code.DeadlineExceeded, DEADLINE_TEXT, { cause });

/** Each failed login takes the dial timeout of 2 s; the command has 5 s. */
function choose(failures: Error[], onConnect?: (options: ConnectOptions) => void) {
  let nowMs = 0;
  const client = {
    endpoints: ["a:1"],
    call: async () => ({ header: { memberId: 1n }, errors: [] }),
  };
  return healthyEndpoint({
    io: { now: () => nowMs },
    flags: { milliseconds: (name: string) => (name === "dial-timeout" ? 2_000 : 5_000) },
    async connectFully(options: ConnectOptions) {
      nowMs += 2_000;
      onConnect?.(options);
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

test("an empty etcd that answers alone gives no snapshot", async () => {
  await expect(choose([], emptyEtcdAlone)).rejects.toMatchObject({
    exitCode: 5,
    message: expect.stringMatching(/^etcdclient: the only cluster that answers is empty$/),
  });
});

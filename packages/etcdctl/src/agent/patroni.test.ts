import { EtcdError } from "@etcd-ts/client";
import type { RangeRequest } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import type { CommandContext } from "../context.ts";
import { patroniMembers } from "./patroni.ts";

const STORED = {
  "/groups/admins/members/ann": "{}",
  "/pg/shop/1/members/db1": '{"conn_url":""}',
  "/registry/secrets/default/token": "secret",
};

it("patroniMembers() reads only the values of keys that have the form of a member's", async () => {
  const read: string[] = [];
  const call = async (_: unknown, { key, keysOnly }: RangeRequest) => {
    const found = Object.entries(STORED).filter(([name]) => keysOnly || name === String(Buffer.from(key)));
    if (!keysOnly) read.push(...found.map(([name]) => name));
    const kvs = found.map(([name, value]) => ({
      key: Buffer.from(name),
      value: Buffer.from(keysOnly ? "" : value),
      lease: 7n,
    }));
    return { header: { revision: 5 }, kvs, count: kvs.length, more: false };
  };
  const connected = { client: { call }, timeoutMs: 1, [Symbol.asyncDispose]: async () => {} };
  const context = { connect: async () => connected } as unknown as CommandContext;

  const members = await patroniMembers({ endpoint: "a", timeoutMs: 0 }, context);
  expect(members).toEqual([{ namespace: "/pg/", scope: "shop", name: "db1", hasLease: true }]);
  expect(read).toEqual(Object.keys(STORED).slice(0, 2));
});

it("patroniMembers() takes a password that has changed since the snapshot for a refusal, and not for a failure", async () => {
  const searchWith = (error: Error) =>
    patroniMembers({ endpoint: "a", timeoutMs: 0 }, { connect: () => Promise.reject(error) } as never);
  expect(await searchWith(new EtcdError("AuthFailed"))).toBeNull();
  await expect(searchWith(new Error("timed out"))).rejects.toThrow("timed out");
});

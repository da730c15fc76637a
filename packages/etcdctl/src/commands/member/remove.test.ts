import { expect, test } from "vitest";
import { etcdctl, etcdError, header, rpcError } from "../../testing/harness.ts";

const STOPPED = etcdError("etcdserver: server stopped", "Stopped");
const IN_DOUBT = { exit: 1, out: "", err: expect.stringContaining("may have been removed") };

function remove(error: Error, endpoints: string, listed: readonly bigint[]) {
  const MemberList = () => ({ header: header(7), members: listed.map((id) => ({ id })) });
  const answers = { MemberRemove: () => Promise.reject(error), MemberList };
  return etcdctl(["member", "remove", "1f", `--endpoints=${endpoints}`], { answers });
}

test.each([STOPPED, rpcError(14, "the connection was closed")])(
  "member remove asks another endpoint after the error %s",
  async (error) => {
    const removed = { exit: 0, out: expect.stringContaining("1f removed from cluster"), err: "" };
    expect(await remove(error, "a:1,b:1", [1n])).toMatchObject(removed);
    expect(await remove(error, "a:1,b:1", [1n, 0x1fn])).toMatchObject(IN_DOUBT);
    expect(await remove(error, "a:1", [1n])).toMatchObject(IN_DOUBT);
  },
);

test("member remove reports a refusal as it is", async () => {
  const refusal = etcdError("etcdserver: member not found", "MemberNotFound");
  expect(await remove(refusal, "a:1,b:1", [1n])).toMatchObject({ exit: 1, err: `Error: ${refusal.message}\n` });
});

import path from "node:path";
import { connect } from "@etcd-ts/client";
import { AlarmAction, AlarmType } from "@etcd-ts/client/wire";
import { expect, test } from "vitest";
import { metricOf } from "../harness/auto-defrag.ts";
import { Member, must, temporaryFolder } from "../harness/processes.ts";

test("our server reports a disabled quota as etcd does, and space recover disarms its alarm", async () => {
  using folder = temporaryFolder("disabled-quota");
  const flags = ["--quota-backend-bytes=-1"];
  await using member = await Member.start({ dataDir: path.join(folder.path, "data"), flags });
  await using client = await connect({ endpoints: member.endpoint });
  await client.kv.put("key", "value");
  await client.maintenance.alarm(AlarmAction.Activate, AlarmType.NoSpace, 1n);
  await must("etcdctl", ["--endpoints", member.endpoint, "--command-timeout=60s", "space", "recover"]);
  expect((await client.maintenance.alarmList()).alarms).toEqual([]);
  expect(await metricOf(member, "etcd_server_quota_backend_bytes")).toBe(-1);
});

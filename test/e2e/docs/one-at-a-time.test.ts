/** The check that the manual makes before it stops a member, on stock members. */
import { expect, it } from "vitest";
import { runInstalled } from "../harness/advice.ts";
import { Member, realBin, until } from "../harness/processes.ts";
import { type Slot, TestCluster } from "../harness/test-cluster.ts";

const FLAGS = ["--unsafe-no-fsync", "--strict-reconfig-check=false", "--bcrypt-cost=4"];
const startCluster = (): Promise<TestCluster> => TestCluster.start({ bins: Array(3).fill(realBin), flags: FLAGS });
const etcdctl = ({ endpoint }: Slot, line: string) =>
  runInstalled("etcdctl", [`--endpoints=${endpoint}`, ...line.split(" ")]);
const CHECK = "endpoint health --cluster";

it.skipIf(!realBin)(
  "the check needs no role, and finds a voter that is down or replaced by a new cluster",
  async () => {
    await using cluster = await startCluster();
    const [first, last] = [cluster.slots[0]!, cluster.slots[2]!];
    for (const line of ["user add root:secret", "user add app:secret", "auth enable"]) await etcdctl(first, line);
    expect(await etcdctl(first, `--user=app:secret ${CHECK}`)).toMatchObject({ code: 0 });
    await etcdctl(first, "--user=root:secret auth disable");
    expect(await etcdctl(first, `${CHECK} --voters`)).toMatchObject({ code: 0 });

    await cluster.moveLeader(first);
    await cluster.kill(last);
    const down = await etcdctl(first, `${CHECK} --command-timeout=2s`);
    expect(down).toMatchObject({ code: 1, stderr: expect.stringContaining(`${last.endpoint} is unhealthy`) });

    await using _ = await Member.start({ bin: realBin!, dataDir: `${last.dataDir}-new`, clientPort: last.clientPort });
    const replaced = await etcdctl(first, CHECK);
    expect(replaced).toMatchObject({ code: 1, stderr: expect.stringContaining("another cluster answers there") });
  },
);

it.skipIf(!realBin)("if all members advertise the address of one, the check needs an endpoint for each", async () => {
  let shared: string | undefined;
  await using cluster = await TestCluster.start({
    bins: Array(3).fill(realBin),
    flags: FLAGS,
    async flagsOf({ endpoint }) {
      shared ??= endpoint;
      return [`--advertise-client-urls=http://${shared}`];
    },
  });
  await until("all members have published their URL", async () => {
    return (await etcdctl(cluster.slots[0]!, "endpoint status --cluster")).stdout.trim().split("\n").length === 3;
  });

  const { code, stderr } = await etcdctl(cluster.slots[0]!, CHECK);
  expect(code).toBe(1);
  expect(stderr.match(/member \w+ answers there/g)).toHaveLength(2);

  const endpoints = cluster.slots.map(({ endpoint }) => endpoint).join();
  const check = () => runInstalled("etcdctl", [`--endpoints=${endpoints}`, ...CHECK.split(" ")]);
  expect(await check()).toMatchObject({ code: 0 });
  await cluster.moveLeader(cluster.slots[0]!);
  await cluster.kill(cluster.slots[2]!);
  expect(await check()).toMatchObject({ code: 1 });
});

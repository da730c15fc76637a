import { expect, test } from "vitest";
import { configFromArguments } from "../../config/testing/from-arguments.ts";
import { systemClock } from "../../lib/clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { type JoinDeps, joinRunningCluster } from "./join.ts";

const member = (id: bigint, name: string, port: number) => ({
  id,
  name,
  peerUrls: [`http://127.0.0.1:${port}`],
  clientUrls: [],
  isLearner: false,
});
const peer = member(1n, "a", 1);

test.each([
  ["does not answer in time", undefined],
  ["still lists the member that it replaces", [peer, member(2n, "b", 2)]],
  ["has not applied its addition", [peer]],
])("a new member asks again if a peer %s", async (_, first) => {
  const answers = [first, [peer, member(3n, "", 2)]];
  const config = configFromArguments([
    ...["--name=b", "--initial-advertise-peer-urls=http://127.0.0.1:2", "--initial-cluster-state=existing"],
    "--initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.1:2",
  ]);
  const remote: JoinDeps["remote"] = {
    members: async () => {
      const members = answers.shift();
      return members && { clusterId: 9n, members };
    },
    versions: async () => ({ server: "3.5.30", cluster: "3.5.0" }),
    isDowngradeEnabled: async () => false,
  };
  const deps = { clock: systemClock, config, remote, logger: silentLogger, resolveHost: async (host: string) => host };
  expect(await joinRunningCluster(deps)).toMatchObject({ localId: 3n });
});

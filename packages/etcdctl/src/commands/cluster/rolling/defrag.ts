// Defragments one stopped member at a time, so that clients move to the others instead of waiting.
import { commandLine, humanBytes, sentence } from "@etcd-ts/cli";
import type { DefragAnswer } from "@etcd-ts/cli/operations";
import { awaitApiServer, hasApiServer } from "../../../hosts/api-server.ts";
import { askEtcdutl } from "../../../hosts/machine.ts";
import type { Outcome, Session } from "../../../hosts/session.ts";
import { HostError, onAll } from "../../../hosts/steps.ts";
import { connectHosts, type Inventory } from "../common/connect.ts";
import { requireLogin } from "../common/members.ts";
import { firstView, type Job, Rolling, type RollingOptions, UNCHANGED } from "./loop.ts";
import { requireRestartable } from "./checks.ts";
import { VOTERS_MIN, votersOf } from "../common/quorum.ts";

function defragJob(session: Session, { machines, access }: Inventory): Job<DefragAnswer> {
  const otherWay = [
    sentence(`The online defragmentation stops nothing. Run it ${access.laterLocation}:`),
    commandLine(access.text("defrag", "--cluster")),
  ];
  return {
    participle: "defragmented",
    beforeStop: requireRestartable,
    afterFailure: "start",
    otherWay,

    async require(view) {
      if (view.alarms.some(({ alarm }) => alarm === "NOSPACE")) {
        throw new HostError(
          "the cluster is out of space",
          sentence(`To clear the NOSPACE alarm, which may compact the history, run ${access.laterLocation}:`),
          commandLine(access.text("space", "recover")),
        );
      }
      if (view.members.length > 0 && votersOf(view).length < VOTERS_MIN)
        throw new HostError(`a cluster with fewer than ${VOTERS_MIN} voters loses its quorum if one stops`, otherWay);
      const down = machines.find(({ data }) => !data.isRunning);
      if (down) {
        const advice = sentence("Start it first, as `etcdctl cluster restart` does.");
        throw new HostError(`the cluster is not healthy: no member runs on ${down.dataDir} of ${down.address}`, advice);
      }
      await onAll(machines.filter(hasApiServer), (node) => awaitApiServer(session, node, 0));
    },

    async whileStopped(machine) {
      const { address, dataDir } = machine;
      session.say(sentence(`Defragmenting ${address}`));
      const options = { failure: "the defragmentation has failed", lock: dataDir };
      const { answer } = await askEtcdutl<DefragAnswer>(machine, ["defrag", `--data-dir=${dataDir}`], options);
      return { work: answer, machine };
    },

    async conclude({ beforeBytes, afterBytes }, { machine }) {
      const sizes = `from ${humanBytes(beforeBytes)} to ${humanBytes(afterBytes)}`;
      return {
        text: sentence(`${machine.address} is defragmented ${sizes}, and is healthy again.`),
        json: { beforeBytes, afterBytes },
      };
    },
  };
}

export async function defragmentCluster(session: Session, options: RollingOptions): Promise<Outcome> {
  session.stateOnFailure = UNCHANGED;
  const inventory = await connectHosts(session, options, { ignoresMounts: true });
  const view = await firstView(session, inventory);
  requireLogin(view);
  return new Rolling(session, inventory, defragJob(session, inventory), options).run(view);
}

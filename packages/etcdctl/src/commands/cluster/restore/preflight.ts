// Checks that the restored members will start, and can connect to each other. Only a certain failure stops a restore.
import { type Report, sentence } from "@etcd-ts/cli";
import { peersIn } from "../../../members/etcd-flags.ts";
import { askHost } from "../../../agent/ask.ts";
import type { Machine } from "../../../hosts/machine.ts";
import { editedUnit, obstaclesInFiles, type Starter, checkDataDirSetting } from "../../../hosts/next-start.ts";
import { checkObstacles, type Obstacle } from "../../../hosts/obstacles.ts";
import { onAll } from "../../../hosts/steps.ts";
import type { Target } from "../job/member.ts";

/** Comes before the dry runs, which would look at the wrong directory. @throws HostError */
export async function requireDirectories(machines: readonly Machine[]): Promise<void> {
  checkObstacles((await onAll(machines, checkDataDirSetting)).flat(), "restore");
}

/** Only a member that runs at its planned URL can be tried. Its TLS may still differ from that of its next start. */
async function missingLinks(starters: readonly Starter[]): Promise<Obstacle[]> {
  const listening = starters.flatMap(({ machine: { process, data }, peerUrls }) =>
    peerUrls.slice(0, 1).filter((url) => process && data.member?.peerURLs.includes(url)),
  );
  const all = await onAll(starters, async ({ machine, peerUrls }) => {
    const urls = listening.filter((url) => !peerUrls.includes(url));
    const errors = urls.length > 0 ? await askHost(machine, "dial", { urls }) : [];
    const isCutOff = urls.length === starters.length - 1 && !errors.includes(null);
    return urls.flatMap((url, i): Obstacle[] => {
      const text = `${machine.address} cannot connect to ${url}: ${errors[i]}. Check the firewall, and that URL.`;
      return errors[i] ? [{ text, weight: isCutOff ? "certain" : "doubt" }] : [];
    });
  });
  return all.flat();
}

export async function obstaclesToStart(
  targets: readonly Pick<Target, "machine" | "name">[],
  initialCluster: string,
): Promise<Obstacle[]> {
  const peers = peersIn(initialCluster);
  const urlsOf = (name: string): string[] => peers.filter((peer) => peer.name === name).map(({ url }) => url);
  const starters = targets.map(({ machine, name }) => ({ machine, peerUrls: targets.length > 1 ? urlsOf(name) : [] }));
  return (await Promise.all([obstaclesInFiles(starters), missingLinks(starters)])).flat();
}

/** Returns warnings. @throws HostError */
export async function requireStart(
  targets: readonly Pick<Target, "machine" | "name">[],
  initialCluster: string,
): Promise<Report> {
  const obstacles = await obstaclesToStart(targets, initialCluster);
  const isDown = targets.some(({ machine }) => !machine.data.isRunning);
  const advice = isDown
    ? "Fix that, and repeat this command. If it is the reason why the cluster is down, `etcdctl cluster restart` is enough then, and loses no write."
    : "Fix that, and repeat this command.";
  return checkObstacles(
    [...obstacles, ...targets.flatMap(({ machine }) => editedUnit(machine))],
    "restore",
    sentence(advice),
  );
}

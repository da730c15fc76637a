// A member that is down may have another history than those that run. So their hosts are read too, even if they are not listed.
import { examine } from "../../../hosts/examine.ts";
import { type Machine, type Operand, parseOperand } from "../../../hosts/machine.ts";
import type { Reached, Session, Unreached } from "../../../hosts/session.ts";
import { HostError, onAll, orHostError } from "../../../hosts/steps.ts";
import { hostOf, isLoopback } from "../../../members/member-urls.ts";
import { type Inventory, openUrls } from "../common/connect.ts";
import { examineOutage } from "./examine.ts";
import { type Member, type Outage, standsFor } from "./facts.ts";

interface Peer extends Reached {
  readonly member: Member;
}

/** Logs in as the user of a listed host. A loopback address would lead to this machine. */
async function logInToPeers(session: Session, inventory: Inventory, tried: readonly string[]): Promise<Peer[]> {
  const { machines } = inventory;
  const down = machines.filter(({ data }) => !data.isRunning && data.members.length > 0);
  const known = new Map(down.flatMap(({ data }) => data.members).map((member) => [member.peerURLs[0] ?? "", member]));
  const isUntried = (url: string, member: Member): boolean =>
    !isLoopback(url) &&
    !machines.some((machine) => standsFor(machine, member)) &&
    !tried.some((address) => address.replace(/.*@/, "") === hostOf(url));
  const untried = [...known].flatMap(([url, member]) => (isUntried(url, member) ? url : []));
  const urls = untried.length > 0 ? await openUrls(inventory, untried) : [];

  const { address = "", isUnverified = false } = down[0] ?? {};
  const user = /.*@/.exec(address)?.[0] ?? "";
  const operands = urls.map((url): Operand => ({ ...parseOperand(`${user}${hostOf(url)}`, ""), isUnverified }));
  const { reached } = await session.tryLogIn(operands);
  return reached.map((each) => ({ ...each, member: known.get(urls[operands.indexOf(each.operand)] ?? "") as Member }));
}

/** Returns undefined unless that member runs there. @param dataDir for a host that has two etcds */
async function examinePeer(session: Session, { operand, host, member }: Peer, dataDir: string) {
  const [tools] = await session.provideTools([host]);
  for (const each of [operand, { ...operand, dataDir, text: `${operand.text}:${dataDir}` }]) {
    const machine = await orHostError(examine(each, { host, tools: tools! }, undefined));
    if (!(machine instanceof HostError) && machine.data.isRunning && standsFor(machine, member)) return machine;
  }
  return undefined;
}

async function runningPeers(session: Session, inventory: Inventory, tried: readonly string[]): Promise<Machine[]> {
  const peers = await logInToPeers(session, inventory, tried);
  const dataDir = inventory.machines[0]?.dataDir ?? "";
  const found = await onAll(peers, (peer) => orHostError(examinePeer(session, peer, dataDir)));
  return found.flatMap((each) => (each instanceof HostError ? [] : (each ?? [])));
}

/**
 * Like {@link examineOutage}, with the hosts of the running members that can be read without a question.
 * It changes nothing there, and holds no lock.
 */
export async function examineWithPeers(
  session: Session,
  inventory: Inventory,
  unexamined: readonly Unreached[] = [],
): Promise<Outage> {
  const { machines, access } = inventory;
  const tried = [...machines, ...unexamined.map(({ operand }) => operand)].map(({ address }) => address);
  let peers = await runningPeers(session, inventory, tried);
  for (;;) {
    const all = [...machines, ...peers];
    const outage = await orHostError(examineOutage(session, { machines: all, access }, unexamined));
    // A peer that fails is as if it had not been tried.
    const hasFailed = (peer: Machine): boolean =>
      outage instanceof HostError ||
      outage.hosts.some(({ machine, readError }) => machine.host === peer.host && readError);
    const stalled = peers.filter(({ host }) => session.stallOf(host));
    const failed = stalled.length > 0 ? stalled : peers.filter(hasFailed);
    if (failed.length > 0) peers = peers.filter((peer) => !failed.includes(peer));
    else if (outage instanceof HostError) throw outage;
    else return outage;
  }
}

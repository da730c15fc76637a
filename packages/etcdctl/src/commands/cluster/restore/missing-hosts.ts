// The advice for a host that is lost, or a kubeadm node that was reinstalled: restore the others, and add it afterwards.
import { commandLine, type Report, sentence } from "@etcd-ts/cli";
import { NO_MANIFEST } from "../../../hosts/examine.ts";
import { ETCD_MANIFEST } from "../../../hosts/kubeadm.ts";
import type { Machine } from "../../../hosts/machine.ts";
import type { Unreached } from "../../../hosts/session.ts";
import { UnreachableHostError } from "../../../hosts/network.ts";
import { HostError } from "../../../hosts/steps.ts";
import type { Invocation } from "../common/invocation.ts";

const MAY_SERVE =
  "If the others already serve the data of the earlier restore, a new one discards their writes. " +
  "Then only replace the lost member, with `etcdctl cluster join`.";

function entriesOf({ data, settings, name: given }: Machine): string[] {
  const name = given || data.member?.name || settings.flag("name") || "NAME";
  const advertised = settings.list("initial-advertise-peer-urls");
  const urls = advertised.length > 0 ? advertised : (data.member?.peerURLs ?? ["PEER_URL"]);
  return urls.map((url) => `${name}=${url}`);
}

function stepsWithout(others: readonly Machine[], invocation: Invocation): Report {
  const restore = commandLine(
    invocation.with({ hosts: others, restoreFlags: ["--initial-cluster", others.flatMap(entriesOf).join()] }),
  );
  const node = others.find(({ runner }) => runner.stepsToAdd);
  const join = sentence(
    "Afterwards, take it out of your endpoints, and add its successor with `etcdctl cluster join`.",
  );
  return [restore, node?.runner.stepsToAdd?.(node.address) ?? join];
}

const hasManifest = ({ runner, settings }: Machine): boolean =>
  runner.stepsToAdd !== undefined && settings !== NO_MANIFEST;

/** Returns whether a host beside nodes of kubeadm has neither a member nor anything to start one. */
export const isReinstalled = ({ settings, data, runner }: Machine, machines: readonly Machine[]): boolean =>
  machines.some(hasManifest) && !data.member && (runner.stepsToAdd ? settings === NO_MANIFEST : !runner.unit.isRunning);

/** Returns all machines. @throws HostError if a host does not answer, or is no longer a node of the control plane */
export function requireAllHosts(
  machines: readonly Machine[],
  unreached: readonly Unreached[],
  { invocation, hasRecord }: { readonly invocation: Invocation; readonly hasRecord: boolean },
): readonly Machine[] {
  const others = machines.filter((machine) => !isReinstalled(machine, machines));

  if (unreached.length > 0) {
    throw new HostError(
      `cannot log in to ${unreached.map(({ operand }) => operand.address).join(", ")}`,
      unreached.map(({ error }) => error.details),
      sentence("Fix SSH access, and repeat this command."),
      others.length > 0 &&
        unreached.every(({ error }) => error instanceof UnreachableHostError) && [
          hasRecord && sentence(MAY_SERVE),
          sentence("If a host is lost, keep etcd from starting there, and restore the others:"),
          stepsWithout(others, invocation),
        ],
    );
  }

  const reinstalled = machines.filter((machine) => !others.includes(machine)).map(({ address }) => address);
  if (reinstalled.length === 0) return machines;
  throw new HostError(
    `there is no ${ETCD_MANIFEST} and no member on ${reinstalled.join(", ")}`,
    hasRecord && sentence(MAY_SERVE),
    sentence("A reinstalled node cannot start a restored member, so restore the others:"),
    stepsWithout(others, invocation),
  );
}

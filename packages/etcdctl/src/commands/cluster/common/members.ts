// Which member a host has.
import { commandLine, type Report, sentence } from "@etcd-ts/cli";
import type { MemberView, View } from "../../../agent/view.ts";
import type { Machine } from "../../../hosts/machine.ts";
import { HostError } from "../../../hosts/steps.ts";

export const idOf = ({ data }: Pick<Machine, "data">): string => data.member?.id ?? "";

export const memberOf = (view: View, machine: Pick<Machine, "data">): MemberView | undefined =>
  view.members.find(({ id }) => id === idOf(machine));

export const endpointErrors = ({ failures }: View): Report => failures.map((line) => commandLine(line));

export interface Identity {
  readonly name: string;
  readonly peerUrls: readonly string[];
}

/**
 * Returns the member in whose place a host with these settings would start. Its data tells only which of the members
 * called `default` it is, because a disk may be a copy of another member's.
 */
export function memberReplacedBy<Each extends Identity & { readonly id: string }>(
  { name, peerUrls, id }: Identity & { readonly id: string },
  members: readonly Each[],
): Each | undefined {
  return (
    members.find((member) => member.peerUrls.some((url) => peerUrls.includes(url))) ??
    members.find((member) => name !== "" && member.name === name && (name !== "default" || member.id === id))
  );
}

/** @throws HostError if the host's settings do not tell */
export function identityOf({
  address,
  settings,
  data,
  name: given,
}: Pick<Machine, "address" | "settings" | "data" | "name">): Identity {
  const { isKnown } = settings;
  const name = settings.flag("name") || (isKnown ? "default" : (given ?? data.member?.name));
  const own = settings.list("initial-advertise-peer-urls");
  const peerUrls = own.length > 0 ? own : (data.member?.peerURLs ?? []);
  if (name && peerUrls.length > 0) return { name, peerUrls };

  const cause = isKnown ? "its settings lack initial-advertise-peer-urls" : settings.doubt;
  throw new HostError(`the name or the peer URL of the member on ${address} is unknown, because ${cause}`);
}

/** @throws HostError if the members tell their state only to a user, and none is given, or a wrong one */
export function requireLogin(view: View): void {
  if (!view.isLoginRefused) return;
  const advice = sentence("Authentication is on. Repeat this command with --user root, and check the password.");
  throw new HostError("etcd has refused the login", endpointErrors(view), advice);
}

// The cure for one member of a cluster that still works. Files cannot tell whether it does, so the operator must ask.
import { shellCommand, withVariables } from "@etcd-ts/cli";
import type { Member } from "@etcd-ts/server/storage";
import { hex } from "./print.ts";

export interface Membership {
  /** The member of the directory, if that is known. */
  readonly member: Member | undefined;
  readonly members: readonly Member[];
  /** Whether ETCDCTL_ENDPOINTS is set, beside which etcdctl refuses the flag. */
  readonly hasEndpoints: boolean;
}

/** Returns a command for the other voters. On the machine of a member, the variable usually names only that member. */
export function askOthers({ member, members, hasEndpoints }: Membership, ...words: readonly string[]): string {
  const urls = members.flatMap((other) => (other === member || other.isLearner ? [] : other.clientUrls)).join();
  if (urls !== "" && !hasEndpoints) return shellCommand(["etcdctl", ...words, `--endpoints=${urls}`]);
  return withVariables(urls === "" ? {} : { ETCDCTL_ENDPOINTS: urls }, shellCommand(["etcdctl", ...words]));
}

/** It has the member's ID, because after a replacement the name belongs to the new member. */
export const replaceCommand = (known: Membership): string =>
  askOthers(known, "member", "replace", known.member ? hex(known.member.id) : "NAME");

export const ADD_AGAIN = "move the directory `member` and any separate WAL away, and add the member again as a learner";

export const addCommand = (known: Membership): string =>
  askOthers(
    known,
    "member",
    "add",
    known.member?.name || "NAME",
    "--learner",
    `--peer-urls=${known.member?.peerUrls.join() ?? "PEER_URL"}`,
  );

/** Comes before the manual procedure, wherever a member or the quorum may be lost. */
export const WITH_SSH =
  "With SSH, `etcdctl cluster doctor HOST...` chooses between `cluster join` for a lost member and `cluster recover` for a lost quorum. The manual procedure follows.";

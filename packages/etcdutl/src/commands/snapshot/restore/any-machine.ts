// `--any-machine`: one command that restores whichever member a machine has. `etcdctl cluster restore` runs it.
import { ERROR, ExitError, terminalText } from "@etcd-ts/cli";
import { MEMBER_STATES, type MemberState } from "@etcd-ts/cli/operations";
import { type Member, parseInitialCluster } from "@etcd-ts/server/storage";
import { isJson, printJson } from "../../../print.ts";
import { isOfThisMachine } from "../../../this-machine.ts";
import type { LocalMember } from "./members.ts";
import type { OldData } from "./old-data.ts";
import type { Options } from "./options.ts";
import type { Places } from "./places.ts";
import type { Restore } from "./source.ts";

/**
 * The address comes first, because a disk may be new, or a copy of another machine's. The old data decides behind a
 * NAT, and among several members on one machine. Names are no proof, because many clusters have the same.
 */
async function memberOfThisMachine(initialCluster: string, own: Member | undefined): Promise<string | undefined> {
  const members = [...parseInitialCluster(initialCluster)];
  const answers = await Promise.all(members.map(([, urls]) => Promise.all(urls.map(isOfThisMachine))));
  const here = members.filter((_, i) => answers[i]?.includes(true));
  if (here.length === 1) return here[0]?.[0];
  return members.find(([, urls]) => urls.some((url) => own?.peerUrls.includes(url)))?.[0];
}

/** Adds the name of this machine's member to a command for any machine. */
export async function withOwnMember(options: Options, old: OldData | undefined): Promise<Options> {
  const { isForAnyMachine, printsCommands, initialCluster } = options;
  if (!isForAnyMachine || printsCommands || initialCluster === undefined) return options;
  const name = options.name ?? (await memberOfThisMachine(initialCluster, old?.own));
  if (name !== undefined) return { ...options, name };
  throw new ExitError(
    ERROR,
    `neither the addresses of this machine nor its old data show which of these members it has: ${terminalText(initialCluster)}`,
  );
}

/** A program runs this command, and would go on after a warning. The old member would then start among restored ones. */
export function refuseUnusedPlace({ options }: Restore, { isEtcdElsewhere }: Places): void {
  if (!options.isForAnyMachine || !isEtcdElsewhere) return;
  throw new ExitError(ERROR, "the running etcd uses other directories, so it would start on its old data again");
}

export function printOwnMember(context: Restore, { name }: LocalMember, state: MemberState["state"]): void {
  const { dataDir } = context.options;
  const answer: MemberState = { name: name.value, dataDir, state };
  const isRestoredAlready = state === "restored" || state === "served";
  if (isJson(context)) printJson(context, { ...answer, isRestoredAlready });
  else context.io.out.write(`${terminalText(`member ${name.value} in ${dataDir}`)} ${MEMBER_STATES[state]}\n`);
}

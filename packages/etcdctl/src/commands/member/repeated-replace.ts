// A replacement that is repeated before the new member has started. Until then, etcd knows that member by no name.
import { badArgs, shellCommand, terminalText } from "@etcd-ts/cli";
import type { CommandContext } from "../../context.ts";
import { programWords } from "../../contexts/apply.ts";
import type { MaintainedCluster } from "../../maintenance/plan.ts";
import { titleOf } from "../../maintenance/survey.ts";
import { printSettings } from "./add.ts";
import { noSuchMember } from "../../members/arguments.ts";

/** Short names such as `c` are hexadecimal too. */
const PRINTED_ID = /^[\da-f]{12,16}$/i;

/** Prints the settings of the member that waits to be started. @throws ExitError unless --peer-urls identifies it */
export function repeatSettings(context: CommandContext, cluster: MaintainedCluster, given: string): void {
  const { flags, io } = context;
  const { members, voters } = cluster.initial;
  const wanted = flags.string("peer-urls").split(",").filter(Boolean);
  const [member, another] = members.filter(
    ({ name, peerUrls }) => name === "" && wanted.every((url) => peerUrls.includes(url)),
  );
  const name = flags.string("name") || given;
  if (!member || another || members.some((each) => each.name === name)) throw noSuchMember(members, given);

  const urls = member.peerUrls.join(",");
  const state = terminalText(`there is no member ${given}, but ${titleOf(member)} is expected at ${urls}`);
  const lacksName = PRINTED_ID.test(name) && name === given;
  if (wanted.length === 0 || lacksName) {
    const naming = lacksName || name !== given ? [`--name=${lacksName ? "NAME" : name}`] : [];
    const again = shellCommand([
      ...programWords(context),
      "member",
      "replace",
      given,
      ...naming,
      `--peer-urls=${urls}`,
    ]);
    throw badArgs(`${state}. If that is its replacement, print the settings again with: ${again}`);
  }

  const { printer } = cluster.connected;
  io.err.write(`Nothing was changed: ${state}.\n`);
  if (flags.bool("dry-run")) {
    printer.print("report", { text: "", json: { steps: [] } });
    return;
  }
  const response = { header: voters[0]?.status.header, member, members: [...members] };
  printer.print("memberAdd", response);
  if (printer.isForPeople) printSettings(io, response, { name, urls, isForShell: true });
  io.err.write("Start it with these settings and an empty data directory.\n");
}

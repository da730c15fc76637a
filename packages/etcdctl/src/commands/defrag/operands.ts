// `cluster defrag` takes hosts as operands, whereas `defrag` ignores its operands, as etcd's tool does.
import { badArgs, terminalText } from "@etcd-ts/cli";
import { parseEndpoint } from "@etcd-ts/client/net";
import { Cluster, type Member } from "@etcd-ts/client/wire";
import { namesPods } from "../../connect/pod-endpoints.ts";
import type { CommandContext } from "../../context.ts";
import { withConsequence } from "../../errors.ts";
import { directUrls } from "../../members/member-urls.ts";

/** Returns the words by which an operator may name a member, in lower case. */
function namesOf({ id, name, clientUrls, peerUrls }: Member): readonly string[] {
  const hosts = [...clientUrls, ...peerUrls].map((url) => parseEndpoint(url, false).host);
  const shortHosts = hosts.map((host) => host.replace(/^(?![\d.]+$)([^.]+)\..*/, "$1"));
  return [id.toString(16), name, ...shortHosts].filter(Boolean).map((each) => each.toLowerCase());
}

/** @throws ExitError if an operand names a member, because another member would be stalled in its place */
export async function refuseNamedMember(context: CommandContext, args: readonly string[]): Promise<void> {
  if (args.length === 0) return;
  await using connected = await context.connect({ isReading: true });
  const { client, timeoutMs } = connected;
  const { members } = await client.call(Cluster.methods.memberList, {}, { timeoutMs }).catch((error: unknown) => {
    throw withConsequence(error, "cannot tell whether an argument names a member: select members with --endpoints");
  });

  for (const word of args.flatMap((each) => each.split(","))) {
    const member = members.find((each) => namesOf(each).includes(word.toLowerCase()));
    if (!member) continue;
    const urls = directUrls(member, members);
    const pod = [...urls, ...member.peerUrls].map(context.endpointFor).find((each) => namesPods([each]));
    const flag = `--endpoints=${pod ?? urls[0] ?? "URL"}`;
    throw badArgs(terminalText(`unexpected argument "${word}": to defragment that member, use ${flag}`));
  }
}

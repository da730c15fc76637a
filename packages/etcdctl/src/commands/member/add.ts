import { badArgs, flag, type Io, isTty, quote, shellCommand, usesOwnWords } from "@etcd-ts/cli";
import { Cluster, type MemberAddResponse } from "@etcd-ts/client/wire";
import { type Connected, command } from "../../context.ts";
import { checkedUrls } from "../../members/arguments.ts";

/** The simple format also prints the environment variables for the new member. */
export const memberAdd = () =>
  command("add", "<memberName> [options]")
    .prints("result") // Without these settings, the new member would start a cluster of its own.
    .summary("Add a member")
    .examples(
      "etcdctl member add four --peer-urls=http://10.0.0.4:2380",
      "etcdctl member add four --learner --peer-urls=http://10.0.0.4:2380",
    )
    .flags(
      flag.string("peer-urls", "peer URLs of the new member, comma separated"),
      flag.bool("learner", "add it as a learner, which does not vote"),
    )
    .run(async (context, args) => {
      const { flags, io } = context;
      const [name] = args;
      if (name === undefined) throw badArgs("member name not provided");
      if (args.length > 1) {
        const guesses = args.filter((word) => /^http/i.test(word)).map((url) => `, did you mean --peer-urls=${url}`);
        throw badArgs(`too many arguments${guesses.join("")}`);
      }
      const urls = flags.string("peer-urls");
      if (urls === "") throw badArgs("member peer urls not provided");
      await using connected = await context.connect({ cluster: "one" });
      await addMember(io, connected, { name, urls, isLearner: flags.bool("learner"), isForShell: isTty(io.out) });
    });

interface NewMember {
  readonly name: string;
  readonly urls: string;
  readonly isLearner: boolean;
  /** Departs from etcd's double quotes where a shell would expand or misread what is in them. */
  readonly isForShell: boolean;
}

/** Adds a member and prints the result. The simple format also prints the environment variables to start it with. */
export async function addMember(
  io: Io,
  { client, printer, timeoutMs }: Connected,
  { name, urls, isLearner, isForShell }: NewMember,
): Promise<void> {
  const request = { peerUrls: checkedUrls(urls), isLearner };
  const response = await client.call(Cluster.methods.memberAdd, request, { timeoutMs });
  printer.print("memberAdd", response);
  if (usesOwnWords(io) && !isLearner && response.members.filter((member) => !member.isLearner).length === 2) {
    io.err.write(
      "Warning: the cluster now has two voters, so it has no quorum until the new member runs at this peer URL.\n" +
        "If the URL is wrong, `etcdctl doctor` says how to go on. A member that is added with --learner has no such risk.\n",
    );
  }
  if (printer.isForPeople) printSettings(io, response, { name, urls, isForShell });
}

/** Prints the environment variables to start the added member with. */
export function printSettings(
  io: Io,
  response: Pick<MemberAddResponse, "member" | "members">,
  { name, urls, isForShell }: Omit<NewMember, "isLearner">,
): void {
  const cluster = response.members.flatMap((member) =>
    member.peerUrls.map((url) => `${member.id === response.member?.id ? name : member.name}=${url}`),
  );
  const quoted = (text: string): string =>
    isForShell && /[$`!\\]/.test(quote(text)) ? shellCommand([text]) : quote(text);
  io.out.write(
    `\nETCD_NAME=${quoted(name)}\n` +
      `ETCD_INITIAL_CLUSTER=${quoted(cluster.join(","))}\n` +
      `ETCD_INITIAL_ADVERTISE_PEER_URLS=${quoted(urls)}\n` +
      `ETCD_INITIAL_CLUSTER_STATE="existing"\n`,
  );
}

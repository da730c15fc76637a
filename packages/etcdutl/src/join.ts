// Writes the member that `etcdctl cluster join` has added, in the place of any old one, which is kept.
import { ERROR, SUCCESS } from "@etcd-ts/cli";
import type { JoinRequest, ReplacedAnswer } from "@etcd-ts/cli/operations";
import { offlineErrorText, replaceMember } from "@etcd-ts/server/storage";
import type { Tool } from "./context.ts";

const idOf = (hex: string): bigint => BigInt(`0x${hex}`);

function write({ logger }: Tool, request: JoinRequest): ReturnType<typeof replaceMember> {
  const members = request.members
    .map((member) => ({ ...member, id: idOf(member.id) }))
    .sort((a, b) => (a.id < b.id ? -1 : 1));
  const { index, term, dataDir, walDir } = request;
  const options = {
    snapshotPath: request.snapshot,
    dataDir,
    walDir,
    joins: { clusterId: idOf(request.clusterId), localId: idOf(request.memberId), members, index, term },
    // These describe a new cluster, and `joins` takes their place.
    name: "",
    initialCluster: "",
    initialClusterToken: "",
    initialAdvertisePeerUrls: "",
    skipHashCheck: false,
    bumpRevision: 0n,
    markCompacted: false,
    initialMemoryMapSize: 0n,
    backend: "bbolt",
    logger,
  } as const;
  return replaceMember(options, Date.now());
}

export async function writeJoinedMember(tool: Tool, request = ""): Promise<number> {
  try {
    const { keptDir, shortage } = await write(tool, JSON.parse(request));
    if (shortage !== undefined) throw new Error(shortage);
    tool.io.out.write(JSON.stringify({ keptDir } satisfies ReplacedAnswer));
    return SUCCESS;
  } catch (error) {
    tool.io.err.write(`Error: ${offlineErrorText(error)}\n`);
    return ERROR;
  }
}

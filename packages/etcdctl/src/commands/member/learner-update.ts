// Before 3.5.31 and 3.6.12, etcd lists a learner as a voter once its peer URLs are updated, although it has no vote.
import { ERROR, ExitError, hexId, shellCommand, terminalText } from "@etcd-ts/cli";
import { Maintenance, type Member } from "@etcd-ts/client/wire";
import type { CommandContext, Connected } from "../../context.ts";
import { programWords } from "../../contexts/apply.ts";

interface Update {
  readonly learner: Member;
  readonly members: readonly Member[];
  readonly urls: string;
}

export function forgetsLearners(version: string): boolean {
  const [major, minor = 0, patch = 0] = version.split(".").map((part) => Number.parseInt(part, 10));
  return major === 3 && (minor < 5 || (minor === 5 && patch < 31) || (minor === 6 && patch < 12));
}

/** Each member applies the update by itself, so any that answers counts. @throws ExitError if one has the bug */
export async function checkLearnerUpdate(
  context: CommandContext,
  { client, timeoutMs }: Connected,
  { learner, members, urls }: Update,
): Promise<void> {
  const endpoints = members.flatMap(({ clientUrls, id }) => (id === learner.id ? [] : clientUrls.slice(0, 1)));
  const own = await client.call(Maintenance.methods.status, {}, { timeoutMs });
  const version = forgetsLearners(own.version) ? own.version : await affectedVersionAt(context, endpoints);
  if (version === undefined) return;

  const id = hexId(learner.id);
  const line = (...words: string[]): string => `\n  ${shellCommand([...programWords(context), "member", ...words])}`;
  throw new ExitError(
    ERROR,
    `nothing was changed: etcd ${terminalText(version)} would list the learner ${id} as a voter, although it has no vote. ` +
      "Remove it, add it again, and start it with an empty data directory:" +
      line("remove", id) +
      line("add", "--learner", `--peer-urls=${urls}`, "--", learner.name || "learner"),
  );
}

async function affectedVersionAt(context: CommandContext, endpoints: readonly string[]): Promise<string | undefined> {
  if (endpoints.length < 2) return undefined;
  await using connected = await context.connect({
    endpoints: [...(await context.endpoints()), ...endpoints],
    isProbe: true,
  });
  const { client, timeoutMs } = connected;
  const statuses = await Promise.all(
    endpoints.map((endpoint) =>
      client.call(Maintenance.methods.status, {}, { timeoutMs, endpoint }).catch(() => undefined),
    ),
  );
  return statuses.flatMap((status) => status?.version ?? []).find(forgetsLearners);
}

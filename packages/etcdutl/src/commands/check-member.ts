// What `etcdctl cluster` must know about a data directory, also while its member runs.
import { ERROR, ExitError, flag, OWN_VERSION, report, sentence, walDirFlag } from "@etcd-ts/cli";
import type { MemberAnswer, StoppedAnswer } from "@etcd-ts/cli/operations";
import {
  DataDirLockedError,
  findOldMember,
  findRunningMembers,
  type Member,
  requireStopped,
} from "@etcd-ts/server/storage";
import { command } from "../context.ts";
import { revisionOf } from "../database.ts";
import { hex, isJson, printJson } from "../print.ts";

const dataDirFlag = () => flag.string("data-dir", "data directory of the member", { isPath: true, isRequired: true });

async function isStopped(dataDir: string): Promise<boolean> {
  try {
    await requireStopped({ dataDir, walDir: "" });
    return true;
  } catch (error) {
    if (error instanceof DataDirLockedError) return false;
    throw error;
  }
}

export const checkStopped = () =>
  command("stopped")
    .extra()
    .summary("Check that no etcd runs on a data directory")
    .description("Exits with 1 if one does, in any container and under any unit.")
    .examples("etcdutl check stopped --data-dir /var/lib/etcd")
    .flags(dataDirFlag())
    .run(async (context) => {
      const dataDir = context.flags.string("data-dir");
      const answer: StoppedAnswer = { isStopped: await isStopped(dataDir), release: OWN_VERSION };
      if (isJson(context)) printJson(context, answer);
      if (!answer.isStopped) throw new ExitError(ERROR, `etcd runs on ${dataDir}`);
      if (!isJson(context)) report(context.io.out, sentence(`No etcd runs on ${dataDir}.`));
    });

export const memberJson = ({ id, name, isLearner, peerUrls, clientUrls }: Member): MemberAnswer["members"][number] => ({
  id: hex(id),
  name,
  isLearner,
  peerURLs: peerUrls,
  clientURLs: clientUrls,
});

async function readMember(dataDir: string, walDir: string): Promise<MemberAnswer> {
  // Only its process tells where a member has a separate WAL.
  const running = (await findRunningMembers({ dataDir, walDir: "" })).find(({ usesDataDir }) => usesDataDir);
  const found = await findOldMember({ dataDir, walDir: running?.dirs?.walDir ?? walDir }, Date.now());
  const own = found?.members.find(({ id }) => id === found.memberId);
  return {
    isRunning: !(await isStopped(dataDir)),
    member: own && { id: hex(own.id), name: own.name, peerURLs: own.peerUrls },
    revision: found?.database === undefined ? undefined : revisionOf(found.database),
    members: (found?.members ?? []).map(memberJson),
  };
}

export const checkMember = () =>
  command("member")
    .extra()
    .summary("Name the member of a data directory, also while it runs")
    .examples("etcdutl check member --data-dir /var/lib/etcd")
    .flags(dataDirFlag(), walDirFlag())
    .run(async (context) => {
      const dataDir = context.flags.string("data-dir");
      const answer = await readMember(dataDir, context.flags.string("wal-dir"));
      const { member, isRunning } = answer;
      if (isJson(context)) printJson(context, answer);
      if (!member) throw new ExitError(ERROR, `${dataDir} has no member, or does not tell which`);
      const text = `Member ${member.id} (${member.name}) at ${member.peerURLs.join()} ${isRunning ? "runs" : "is stopped"}.`;
      if (!isJson(context)) report(context.io.out, sentence(text));
    });

// The signs that etcd runs on other directories than those of a restore in place. They only warn, and choose no path.
import { commandLine, type Report, sentence, warning } from "@etcd-ts/cli";
import {
  closedBelowText,
  dataDirsNear,
  findRunningMembers,
  laterDataDirsBelow,
  type RunningMember,
} from "@etcd-ts/server/storage";
import { restoreCommand } from "./advice.ts";
import { hasRun, isSameServer, type Server, snapshotMembers } from "./members.ts";
import type { Options } from "./options.ts";
import type { Restore } from "./source.ts";

const runningFor = ({ dataDir, walDir = "" }: Options): Promise<RunningMember[]> =>
  findRunningMembers({ dataDir, walDir });

function runningWarning(options: Options, running: RunningMember): Report {
  const { pid, member, database, walDir, dirs, usesDataDir, usesWalDir, isReachable } = running;
  if (usesDataDir && usesWalDir) return undefined;

  const title = `the running etcd (${member?.name ? `member ${member.name}, ` : ""}pid ${pid})`;
  const text = usesDataDir
    ? `${title} has its WAL in ${walDir}. Unless that is the restore's --wal-dir, etcd replays the old WAL on the restored data.`
    : `${title} uses ${dirs?.dataDir ?? database}, and not ${options.dataDir}. If that is the member to restore, this restore has no effect until etcd starts on the latter.`;
  // A command for any machine must stay the same on all.
  if (!dirs || options.isForAnyMachine)
    return warning(isReachable ? text : `${text} That may be a path inside its container.`);

  // Open files follow a `mv`, and so does a container's volume, until the next start.
  const moved = "you have moved that directory aside while etcd ran";
  // Two projects from one Compose file have the same names, URLs and IDs.
  const exceptions = usesDataDir
    ? moved
    : `that etcd belongs to another cluster, if you are rehearsing on a copy, or if ${moved}`;
  return [
    warning(text),
    sentence(`Keep your command if ${exceptions}. Otherwise, use this one:`),
    commandLine(restoreCommand(options, { "data-dir": dirs.dataDir, "wal-dir": dirs.walDir || undefined })),
  ];
}

/** For a dry run that has failed before it knows the members. It looks only at a process on the given data directory. */
export const runningLogWarning = async (options: Options): Promise<Report> =>
  (await runningFor(options)).map((each) => each.usesDataDir && runningWarning(options, each));

const isAmong = (servers: readonly Server[], server: Server | undefined): boolean =>
  server !== undefined && servers.some((each) => isSameServer(each, server));

const hostsOf = (server: Server | undefined): string[] =>
  (server?.peerUrls ?? []).map((url) => url.replace(/:\d+$/, ""));

/** Returns nothing if the machine has several of these members, and the directory may be that of a stopped one. */
function processesOfAny(servers: readonly Server[], running: readonly RunningMember[]): RunningMember[] {
  const found = running.filter(({ member }) => isAmong(servers, member));
  const unseen = servers.filter((server) => !found.some(({ member }) => isAmong([server], member)));
  const localHosts = hostsOf(found[0]?.member);
  const mayBeLocal = (server: Server): boolean =>
    found.length > 1 || hostsOf(server).some((host) => localHosts.includes(host));
  return unseen.some(mayBeLocal) ? [] : found;
}

/** Returns the processes of the member that is restored. Other members and clusters rightly use other directories. */
function processesOfMember({ plan, old }: Restore, running: readonly RunningMember[]): RunningMember[] {
  const saved = snapshotMembers(plan.lists);
  const stored = [...(old?.served.members ?? []), ...saved].filter(hasRun);
  const serverAt = (name: string, peerUrls: readonly string[]): Server =>
    stored.find((each) => each.peerUrls.join() === peerUrls.join()) ?? { name, peerUrls, clientUrls: [] };

  const own = old?.served.own;
  const local = plan.local && serverAt(plan.local.name.value, plan.local.peerUrls.value.split(","));
  const wanted = [own ?? [], local ?? []].flat();
  const found = running.filter(({ member }) => isAmong(wanted, member));
  if (found.length > 0) return found;

  const planned = [...plan.members.urlsByName].map(([name, urls]) => serverAt(name, urls));
  if (wanted.length === 0) return processesOfAny(planned, running);
  // The directory may be left from another cluster, such as the one that a package starts when it is installed.
  const isForeign = plan.members.origin === "the old data" && !planned.some((each) => isAmong(saved, each));
  return isForeign ? processesOfAny(saved, running) : [];
}

function nearbyWarning({ options, old, plan }: Restore): Report {
  const { dataDir, snapshotName: source } = options;
  const effect = "If etcd runs with that --data-dir, this restore has no effect on it.";
  if (!old) {
    const closed = closedBelowText(dataDir);
    return [
      dataDirsNear({ dataDir, source }).map((dir) =>
        warning(`${dataDir} has no member, but ${dir} has one. ${effect}`),
      ),
      closed !== undefined && warning(`${dataDir} has no member. ${closed}.`),
    ];
  }

  const { database, members } = old.served;
  const cluster = [...members, ...snapshotMembers(plan.lists)];
  const later = database === undefined ? [] : laterDataDirsBelow({ dataDir, source }, database);
  return later
    .filter((each) => each.members.length === 0 || each.members.some((member) => isAmong(cluster, member)))
    .map((each) => warning(`the member in ${each.dataDir} was written later than the one in ${dataDir}. ${effect}`));
}

/** A member whose WAL has lost its end needs just such a restore, so this is no reason to refuse. */
const olderLogWarning = ({ options: { walDir, dataDir }, old }: Restore): Report =>
  Boolean(walDir && old?.isLogBehind) &&
  warning(
    `the WAL in ${walDir} ends before the database in ${dataDir}, so it may be a copy. ` +
      "The restore moves those files to the old data. Its --wal-dir must be the one with which etcd runs.",
  );

export interface Places {
  readonly warnings: Report;
  /** Whether a running etcd of this member has other directories open. */
  readonly isEtcdElsewhere: boolean;
}

/** @param options.isPlan also look at the running processes, which outweigh what the files suggest */
export async function checkPlaces(context: Restore, { isPlan }: { readonly isPlan: boolean }): Promise<Places> {
  const { options } = context;
  const running = isPlan ? await runningFor(options) : [];
  const onDataDir = running.filter(({ usesDataDir }) => usesDataDir);
  const meant = onDataDir.length > 0 ? onDataDir : processesOfMember(context, running);
  if (meant.length === 0)
    return { warnings: [nearbyWarning(context), olderLogWarning(context)], isEtcdElsewhere: false };
  return {
    warnings: meant.map((each) => runningWarning(options, each)),
    isEtcdElsewhere: meant.some(({ usesDataDir, usesWalDir }) => !usesDataDir || !usesWalDir),
  };
}

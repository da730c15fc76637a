// The members and API servers that run on this host, as /proc shows them.
import fs from "node:fs";
import path from "node:path";
import { isSameFile, localPathOf, type OpenMemberFile, openMemberFiles } from "@etcd-ts/formats/disk-space";

const CONTAINER_CGROUP = /kubepods|docker[-/]|libpod-|crio-|cri-containerd-/;

export interface MemberProcess {
  readonly pid: number;
  readonly ancestors: readonly number[];
  /** Its place in systemd's tree. Empty if that tells nothing, because this process has the same. */
  readonly cgroup: string;
  readonly isContained: boolean;
  readonly containerIds: readonly string[];
  /** Paths on the host; undefined if it has none. */
  readonly dataDir: string | undefined;
  /** Empty if the WAL is in the data directory. */
  readonly walDir: string | undefined;
  /** Whether it has the database of the directory in the request open. */
  readonly isHolder: boolean;
}

export interface Processes {
  readonly members: readonly MemberProcess[];
  readonly apiServers: readonly number[];
}

/** A process may end at any time. */
function orEmpty(read: () => string): string {
  try {
    return read();
  } catch {
    return "";
  }
}

export const readProc = (pid: number | string, name: string): string =>
  orEmpty(() => fs.readFileSync(`/proc/${pid}/${name}`, "utf8"));

export const readProcLink = (pid: number | string, name: string): string =>
  orEmpty(() => fs.readlinkSync(`/proc/${pid}/${name}`));

/** systemd uses one of two hierarchies, and a host may have both. */
function cgroupOf(pid: number): string {
  const own = readProc("self", "cgroup").split("\n");
  const lines = readProc(pid, "cgroup").match(/^(?:\d+:name=systemd|0:):.*/gm) ?? [];
  return lines.find((line) => !own.includes(line))?.replace(/^\d+:[^:]*:/, "") ?? "";
}

function ancestorsOf(pid: number): number[] {
  const parent = Number(/^PPid:\s*(\d+)/m.exec(readProc(pid, "status"))?.[1] ?? 0);
  return parent > 1 ? [parent, ...ancestorsOf(parent)] : [];
}

function describe(database: OpenMemberFile, segment: OpenMemberFile, wanted: string): MemberProcess {
  const pid = Number(database.pid);
  const cgroup = cgroupOf(pid);
  const databasePath = localPathOf(database);
  const segmentPath = localPathOf(segment);
  const isIn = (dir: string): boolean =>
    isSameFile(`${dir}/member/snap/${path.basename(database.name)}`, database.link);
  // `member` may be a link to another disk.
  const dataDir = [wanted, path.resolve(databasePath ?? "/", "../../..")].find((dir) => dir !== "" && isIn(dir));
  const hasOwnWal = isSameFile(`${dataDir}/member/wal/${path.basename(segment.name)}`, segment.link);
  return {
    pid,
    ancestors: ancestorsOf(pid),
    cgroup,
    isContained: readProcLink(pid, "ns/pid") !== readProcLink("self", "ns/pid") || CONTAINER_CGROUP.test(cgroup),
    containerIds: readProc(pid, "cgroup").match(/[0-9a-f]{64}/g) ?? [],
    dataDir,
    walDir: hasOwnWal ? "" : segmentPath && path.dirname(segmentPath),
    isHolder: dataDir === wanted,
  };
}

export function processes({ dataDir }: { readonly dataDir: string }): Processes {
  const files = [...openMemberFiles()].filter(({ isWritable }) => isWritable);
  const isSegment = ({ name }: OpenMemberFile): boolean => name.endsWith(".wal");
  const members = [...new Set(files.map(({ pid }) => pid))].flatMap((pid) => {
    const own = files.filter((file) => file.pid === pid);
    const database = own.find((file) => !isSegment(file));
    const segment = own.find(isSegment);
    return database && segment ? describe(database, segment, dataDir) : [];
  });

  const pids = fs.readdirSync("/proc").map(Number).filter(Number.isInteger);
  const isApiServer = (pid: number): boolean => /^(?:[^\0]*\/)?kube-apiserver\0/.test(readProc(pid, "cmdline"));
  return { members, apiServers: pids.filter(isApiServer) };
}

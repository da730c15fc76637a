// Finds a disk that the host's configuration mounts at or above one of etcd's directories, and that is not mounted.
import fs from "node:fs";
import path from "node:path";

export interface MissingMount {
  readonly mountPoint: string;
  /** /etc/fstab, or the file of a mount unit. */
  readonly declaredIn: string;
  /** etcd's directory that the disk would hide, if that has files now. */
  readonly writtenDir: string | undefined;
}

/** A unit that a package ships counts only if it is enabled. */
const UNITS = "{etc,run}/systemd/system/{,*.wants/,*.requires/}*.mount";

const isMissingFile = (error: unknown): boolean =>
  /^ENO(?:ENT|TDIR)$/.test((error as NodeJS.ErrnoException).code ?? "");

function unlessMissing<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (isMissingFile(error)) return undefined;
    throw error;
  }
}

const textOf = (file: string): string => unlessMissing(() => fs.readFileSync(file, "utf8")) ?? "";

/** Follows links as far as the path exists, also a link to a disk that is not mounted. */
function resolved(file: string): string {
  const real = unlessMissing(() => fs.realpathSync(file));
  if (real !== undefined) return real;
  const parent = resolved(path.dirname(file));
  const own = path.join(parent, path.basename(file));
  const isLink = unlessMissing(() => fs.lstatSync(own))?.isSymbolicLink();
  return isLink ? resolved(path.resolve(parent, fs.readlinkSync(own))) : own;
}

/** Returns the mount points in fstab, or in the kernel's table, which has the same format. */
const mountPointsIn = (table: string): string[] =>
  table
    .split("\n")
    .map((line) => line.trim().split(/\s+/))
    .filter(([device = "", mountPoint = ""]) => !device.startsWith("#") && mountPoint.startsWith("/"))
    .map(([, mountPoint = ""]) =>
      mountPoint.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8))),
    );

const contains = (dir: string, file: string): boolean => `${file}/`.startsWith(`${dir}/`);

export interface MountsRequest {
  readonly dataDir: string;
  /** Empty if the WAL is in the data directory. */
  readonly walDir: string;
}

/** @param root the directory that has `etc`, `run` and `proc` */
export function missingMountsIn(root: string, { dataDir, walDir }: MountsRequest): MissingMount[] {
  const fstab = path.join(root, "etc/fstab");
  const units = fs.globSync(UNITS, { cwd: root }).map((name) => path.join(root, name));
  const declared = [
    ...mountPointsIn(textOf(fstab)).map((where) => ({ where, declaredIn: fstab })),
    ...units.map((file) => ({ where: /^\s*Where\s*=\s*(\/.*?)\s*$/m.exec(textOf(file))?.[1], declaredIn: file })),
  ];
  const mounted = mountPointsIn(fs.readFileSync(path.join(root, "proc/self/mounts"), "utf8"));
  const places = [
    { home: resolved(dataDir), files: resolved(`${dataDir}/member/snap`) },
    { home: resolved(walDir || dataDir), files: resolved(walDir || `${dataDir}/member/wal`) },
  ];

  const missing = new Map<string, MissingMount>();
  for (const { where, declaredIn } of declared) {
    // An entry for another path is not resolved, because it may be on a server that does not answer.
    const isNamed = where !== undefined && [dataDir, walDir].some((dir) => contains(path.resolve(where), dir));
    const mountPoint = isNamed ? resolved(where) : path.resolve(where ?? "/");
    // Files on a disk that is mounted at or below this mount point are where they belong.
    const disks = mounted.filter((each) => contains(mountPoint, each));
    const place = places.find(
      ({ files }) => contains(mountPoint, files) && !disks.some((disk) => contains(disk, files)),
    );
    if (!place || missing.has(mountPoint)) continue;
    const hidden = contains(mountPoint, place.home) ? place.home : mountPoint;
    const hasFiles = Boolean(unlessMissing(() => fs.readdirSync(place.files))?.length);
    missing.set(mountPoint, { mountPoint, declaredIn, writtenDir: hasFiles ? hidden : undefined });
  }
  return [...missing.values()];
}

export const missingMounts = (request: MountsRequest): MissingMount[] => missingMountsIn("/", request);

/** Finds the mount of an open file on Linux. Its device number cannot tell that: each subvolume of btrfs has another. */
import fs from "node:fs";

export interface Mount {
  /** That of the whole file system, in decimal: `254:1`. */
  readonly device: string;
  readonly type: string;
  /** Equal for the mounts that share their free space. */
  readonly pool: string;
  readonly options: readonly string[];
}

/** Processes and their files come and go during a search, and other systems have no /proc. */
export function ifPresent<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

export function mountOfDescriptor(pid: string, descriptor: number): Mount | undefined {
  const read = (name: string): string => ifPresent(() => fs.readFileSync(`/proc/${pid}/${name}`, "utf8")) ?? "";
  const id = /^mnt_id:\s*(\d+)/m.exec(read(`fdinfo/${descriptor}`))?.[1];
  const line = new RegExp(`^${id} \\d+ (\\S+) .* - (\\S+) (\\S*) (\\S+)$`, "m").exec(read("mountinfo"));
  if (!line) return undefined;

  const [, device = "", type = "", source = "", options = ""] = line;
  return { device, type, pool: type === "zfs" ? source.replace(/\/.*/, "") : device, options: options.split(",") };
}

export function mountOf(dir: string): Mount | undefined {
  const descriptor = ifPresent(() => fs.openSync(dir, "r"));
  if (descriptor === undefined) return undefined;
  const mount = mountOfDescriptor("self", descriptor);
  fs.closeSync(descriptor);
  return mount;
}

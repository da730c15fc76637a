/** A real file system of a given size, in a mount namespace that only the programs started from it can see. */
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { commandInNamespace } from "../../../packages/server/src/storage/testing/namespaces.ts";
import { type Ended, runFile, temporaryFolder } from "./processes.ts";

const namespace = process.platform === "linux" ? commandInNamespace("mount") : undefined;

export const hasSmallDisks = namespace !== undefined;

/** Only root can mount ext4, which keeps a reserve for root. */
export const hasExt4Disks = hasSmallDisks && process.getuid?.() === 0 && fs.existsSync("/dev/loop-control");
/** Whether the kernel has this file system, and its tools are installed. */
export const canMount = (type: "xfs" | "btrfs" | "overlay"): boolean =>
  hasExt4Disks &&
  fs.readFileSync("/proc/filesystems", "utf8").includes(`\t${type}\n`) &&
  (type === "overlay" || !spawnSync(`mkfs.${type}`, ["-V"]).error);
/** On an ext4 disk, etcd runs as this user and group. */
export const SERVICE_ID = 65534;

/** What docs/server/space.md asks for, without the log. */
export const QUOTAS_PER_DISK = 4;

export interface SmallDisk extends Disposable {
  /** A folder whose `etcd` and `etcdutl` run those of `bin` in the namespace. */
  readonly bin: string;
  /** A folder on the ordinary disk. */
  readonly outside: string;
  /** The path of the disk for this process. */
  readonly root: string;
  resize(bytes: number): void;
  /** Runs a shell line in the root of the disk. */
  shell(line: string): Promise<Ended>;
}

/** Mounts the disk at `mountPoint`, which it creates. */
export async function smallDisk(
  mountPoint: string,
  bytes: number,
  bin: string,
  { type = "tmpfs" }: { readonly type?: "tmpfs" | "ext4" | "xfs" | "btrfs" } = {},
): Promise<SmallDisk> {
  const folder = temporaryFolder("small-disk");
  fs.mkdirSync(mountPoint, { recursive: true });
  const [command = "", ...args] = namespace ?? [];
  const image = path.join(folder.path, "image");
  const onImage = (mkfs: string, options = "loop"): string =>
    `truncate -s ${bytes} ${image} && ${mkfs} -q ${image} > /dev/null && mount -o ${options} ${image} "$0"`;
  const mount = {
    tmpfs: `mount -t tmpfs -o size=${bytes},mode=700 tmpfs "$0"`,
    ext4: onImage("mkfs.ext4 -b 4096 -m 25"),
    xfs: onImage("mkfs.xfs"),
    btrfs: onImage("mkfs.btrfs", "loop,compress=zstd:1"),
  }[type];
  const script = `${mount} && echo mounted && exec cat`;
  const holder = spawn(command, [...args, "sh", "-c", script, mountPoint], { stdio: ["pipe", "pipe", "inherit"] });
  await once(holder.stdout, "data");
  const enter = [
    `--target=${holder.pid}`,
    "--mount",
    ...(args.includes("--user") ? ["--user", "--preserve-credentials"] : []),
  ];
  for (const name of ["etcd", "etcdutl"]) {
    const user = type === "ext4" && name === "etcd" ? [`--setuid=${SERVICE_ID}`, `--setgid=${SERVICE_ID}`] : [];
    const wrapper = `#!/bin/sh\nexec nsenter ${[...enter, ...user].join(" ")} "${path.join(bin, name)}" "$@"\n`;
    fs.writeFileSync(path.join(folder.path, name), wrapper, { mode: 0o755 });
  }
  return {
    bin: folder.path,
    outside: folder.path,
    root: `/proc/${holder.pid}/root${mountPoint}`,
    shell: (line) => runFile("nsenter", [...enter, "sh", "-c", `cd "$0" && { ${line}; }`, mountPoint]),
    resize: (size) => void execFileSync("nsenter", [...enter, "mount", "-o", `remount,size=${size}`, mountPoint]),
    [Symbol.dispose]: () => {
      holder.kill();
      folder[Symbol.dispose]();
    },
  };
}

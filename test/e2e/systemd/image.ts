/** Builds the disk of a Debian machine with systemd, and boots it in qemu without a network. Needs root on Debian. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import readline from "node:readline";
import { repoRoot } from "../harness/processes.ts";

const SUITE = "trixie";
/** Without libnss-systemd, as on a minimal system, a dynamic user has neither a home nor an entry in passwd. */
const PACKAGES = "systemd,systemd-sysv,udev,libstdc++6,libatomic1,openssl,curl";

function run(program: string, args: readonly string[], cwd?: string): string {
  return execFileSync(program, args, {
    cwd,
    encoding: "utf8",
    stdio: ["ignore", "pipe", "inherit"],
    maxBuffer: 2 ** 26,
  });
}

const located = (program: string): string => fs.realpathSync(run("sh", ["-c", `command -v ${program}`]).trim());

/** Installs Debian into `folder`, unless an earlier run has done so. Also leaves its kernel and etcd's packages there. */
export function installDebian(folder: string): void {
  if (fs.existsSync(path.join(folder, "vmlinuz"))) return;
  const mirror = run("apt-get", ["indextargets", "--format", "$(REPO_URI)", "Origin: Debian", "Label: Debian"]).split(
    "\n",
  )[0]!;
  run("debootstrap", ["--variant=minbase", `--include=${PACKAGES}`, SUITE, folder, mirror]);
  // Unpacked, because Debian's cloud kernel needs no initrd for an NVMe disk.
  const script = `apt-get -qq update && mkdir -p /packages && cd /packages
    kernel=$(apt-cache depends linux-image-cloud-amd64 | sed -n 's/.*Depends: //p' | head -n 1)
    apt-get -qq -o APT::Sandbox::User=root download $kernel etcd-server etcd-client
    dpkg-deb --extract linux-image*.deb kernel && mv kernel/boot/vmlinuz-* /vmlinuz.new
    rm -r kernel linux-image*.deb /var/lib/apt/lists/* && apt-get clean && mv /vmlinuz.new /vmlinuz`;
  run("chroot", [folder, "sh", "-ec", script]);
}

/** Copies the system, and installs Node, the npm package `etcd-ts`, MinIO and the trial in the copy. */
function fillRoot(debian: string, root: string): void {
  run("cp", ["-a", debian, root]);
  const inRoot = (name: string): string => path.join(root, name);
  fs.writeFileSync(inRoot("etc/hosts"), "127.0.0.1 localhost\n");
  fs.copyFileSync(process.execPath, inRoot("usr/local/bin/node"));
  fs.copyFileSync(located("minio"), inRoot("usr/local/bin/minio"));
  const packed = inRoot("packages");
  run(
    "npm",
    ["pack", "--workspace", "etcd-ts", "--ignore-scripts=false", "--loglevel=error", "--pack-destination", packed],
    repoRoot,
  );
  const tarball = path.join(packed, fs.readdirSync(packed).find((name) => name.endsWith(".tgz"))!);
  run(
    "npm",
    ["install", "--global", "--ignore-scripts", "--loglevel=error", "--prefix", inRoot("usr/local"), tarball],
    packed,
  );
  for (const name of fs.readdirSync(packed).filter((each) => each.endsWith(".deb"))) {
    run("dpkg-deb", ["--extract", path.join(packed, name), inRoot("opt/stock")]);
  }
  fs.cpSync(path.join(repoRoot, "test/e2e/systemd/testdata"), inRoot("trial"), { recursive: true });
  fs.cpSync(path.join(repoRoot, "deploy"), inRoot("trial/deploy"), { recursive: true });
  fs.copyFileSync(inRoot("trial/trial.service"), inRoot("etc/systemd/system/trial.service"));
}

/** Sizes in MiB, by label. One disk holds them all, because the kernel numbers several disks in a random order. */
const PARTITIONS = { root: 3072, data: 1024, backup: 1024 };
const SECTORS_PER_MIB = 2048;

/** Writes a disk with the system and two empty file systems. Returns its file. */
export function writeDisk(debian: string, folder: string): string {
  const [root, file] = [path.join(folder, "root"), path.join(folder, "disk.img")];
  fillRoot(debian, root);
  const table = Buffer.alloc(512);
  table.writeUInt16LE(0xaa55, 510);
  let startMib = 1;
  for (const [at, [label, mib]] of Object.entries(PARTITIONS).entries()) {
    const entry = table.subarray(446 + 16 * at);
    entry[4] = 0x83;
    entry.writeUInt32LE(startMib * SECTORS_PER_MIB, 8);
    entry.writeUInt32LE(mib * SECTORS_PER_MIB, 12);
    fs.closeSync(fs.openSync(file, "a"));
    fs.truncateSync(file, (startMib + mib) * 2 ** 20);
    const content = label === "root" ? ["-d", root] : [];
    run("mke2fs", [
      "-qF",
      "-t",
      "ext4",
      "-L",
      label,
      "-E",
      `offset=${startMib * 2 ** 20}`,
      ...content,
      file,
      `${mib}M`,
    ]);
    startMib += mib;
  }
  fs.writeFileSync(file, table, { flag: "r+" });
  return file;
}

/** Runs the machine until it powers off, and passes on each line of its console. */
export async function boot(
  debian: string,
  disk: string,
  parts: readonly string[],
  onLine: (line: string) => void,
): Promise<void> {
  const kernel =
    "root=/dev/nvme0n1p1 rw rootwait console=ttyS0 quiet panic=-1 systemd.unit=trial.service systemd.firstboot=off systemd.mask=serial-getty@ttyS0.service";
  const args = [
    ...["-accel", "tcg", "-m", "2048", "-nic", "none", "-display", "none", "-monitor", "none"],
    ...["-serial", "stdio", "-no-reboot", "-kernel", path.join(debian, "vmlinuz")],
    ...[
      "-append",
      `${kernel} systemd.default_timeout_start_sec=900 systemd.default_device_timeout_sec=900 trial_parts=${parts.join()}`,
    ],
    ...["-drive", `file=${disk},if=none,id=disk,format=raw,cache=unsafe`, "-device", "nvme,serial=disk,drive=disk"],
  ];
  const qemu = spawn("qemu-system-x86_64", args, { stdio: ["ignore", "pipe", "inherit"] });
  const stop = (): void => void qemu.kill("SIGKILL");
  process.once("exit", stop);
  readline.createInterface(qemu.stdout).on("line", onLine);
  await once(qemu, "close");
  process.off("exit", stop);
}

/** Tests the units in deploy/, and the notification that systemd waits for. Skipped if the needed tools are missing. */
import { spawn, spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { Member, must, repoRoot, temporaryFolder, until } from "../harness/processes.ts";

const has = (program: string): boolean => spawnSync(program, ["--version"]).status === 0;

const UNITS = ["etcd.service", "etcd-backup.service"];
const deployed = (name: string): string => fs.readFileSync(path.join(repoRoot, "deploy", name), "utf8");

it.each(UNITS)("%s needs no setting or specifier that systemd 239 lacks", (name) => {
  const known = `Description Wants After WantedBy RequiresMountsFor Type NotifyAccess Environment EnvironmentFile ExecStart
    ExecStartPre ExecStopPost SyslogIdentifier TimeoutStartSec Restart RestartSec LimitNOFILE DynamicUser UMask RuntimeDirectory
    CacheDirectory CacheDirectoryMode ReadWritePaths TemporaryFileSystem BindPaths CapabilityBoundingSet LockPersonality
    PrivateDevices ProtectControlGroups ProtectHome ProtectKernelModules ProtectKernelTunables RestrictAddressFamilies
    RestrictNamespaces RestrictRealtime SystemCallArchitectures SystemCallFilter SystemCallErrorNumber`;
  // systemd 239 ignores these with a warning. They only harden the sandbox.
  const optional = "ProtectClock ProtectHostname ProtectKernelLogs ProtectProc";
  const settings = deployed(name).match(/^\w+(?==)/gm)!;
  expect(settings.filter((each) => !`${known} ${optional}`.split(/\s+/).includes(each))).toEqual([]);
  expect(deployed(name).replaceAll(/%[%H]/g, "")).not.toContain("%");
});

it.each(UNITS)("%s starts before its directories exist", (name) => {
  // systemd looks these paths up even for a privileged ExecStartPre.
  const paths = deployed(name).match(/(?<=^(?:ReadWrite|Bind)Paths=).*/gm)!;
  expect(paths.join(" ")).toMatch(/^(-\S+ ?)+$/);
});

it.each([
  ["member", "/var/lib/etcd"],
  ["default/member", "/var/lib/etcd/default"],
  ["default.etcd/member", "/var/lib/etcd/default.etcd"],
  ["lost+found", "/var/lib/etcd"],
])("the server's unit takes a folder with %s for the data directory %s", (content, chosen) => {
  using folder = temporaryFolder("unit");
  const local = (text: string): string => text.replaceAll("/var/lib/etcd", path.join(folder.path, "data"));
  fs.mkdirSync(local(`/var/lib/etcd/${content}`), { recursive: true });
  fs.writeFileSync(path.join(folder.path, "etcd"), '#!/bin/sh\nprintf %s "$ETCD_DATA_DIR"', { mode: 0o755 });
  const script = /^ExecStart=\/bin\/sh -c '([^']*)'$/m.exec(deployed("etcd.service"))![1]!;
  const env = { PATH: folder.path, ETCD_DATA_DIR: local("/var/lib/etcd") };
  const { stdout } = spawnSync("/bin/sh", ["-c", local(script.split("$$").join("$"))], { env, encoding: "utf8" });
  expect(stdout).toBe(local(chosen));
});

it.each([
  ["etcdctl-ts", ["etcdctl", "etcdctl-ts"]],
  ["etcdctl", ["etcdctl"]],
])("the backup's unit runs %s, given %j", (chosen, installed) => {
  using folder = temporaryFolder("unit");
  for (const name of installed) {
    fs.writeFileSync(path.join(folder.path, name), `#!/bin/sh\nprintf '%s|' ${name} "$@"`, { mode: 0o755 });
  }
  const script = /^ExecStart=\/bin\/sh -c '(.*)'$/m.exec(deployed("etcd-backup.service"))![1]!;
  const env = { PATH: folder.path, REPOSITORY: "/my backups" };
  // systemd turns $$ into $.
  const { stdout } = spawnSync("/bin/sh", ["-c", script.split("$$").join("$")], { env, encoding: "utf8" });
  expect(stdout).toBe(`${chosen}|backup|run|/my backups|`);
});

it.skipIf(!has("systemd-analyze")).each(UNITS)("systemd-analyze verify accepts deploy/%s", (name) => {
  const unit = path.join(repoRoot, "deploy", name);
  const { status, stderr } = spawnSync("systemd-analyze", ["verify", unit], { encoding: "utf8" });
  expect([status, stderr]).toEqual([0, ""]);
});

/** Prints the first datagram at a socket, with its sender. In Python, because Node has no Unix datagram sockets. */
const RECEIVER = `import socket, struct, sys
receiver = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
receiver.bind(sys.argv[1])
receiver.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
print("bound", flush=True)
text, extra, *_ = receiver.recvmsg(4096, 256)
print(text.decode(), "from", struct.unpack("3i", extra[0][2])[0], flush=True)`;

it.skipIf(!has("systemd-socket-activate") || !has("python3"))(
  "the server's own process notifies systemd once it serves clients",
  async () => {
    using folder = temporaryFolder("notify");
    const socket = path.join(folder.path, "notify");
    const receiver = spawn("python3", ["-c", RECEIVER, socket], { stdio: ["ignore", "pipe", "inherit"] });
    let output = "";
    receiver.stdout.on("data", (piece: Buffer) => {
      output += piece;
    });
    try {
      await until("the receiver is ready", () => output.includes("bound\n"));
      await using member = await Member.launch({
        dataDir: path.join(folder.path, "d"),
        env: { NOTIFY_SOCKET: socket },
      });
      await until("a notification", () => /from \d+\n/.test(output));
      expect(output).toBe(`bound\nREADY=1 from ${member.process.pid}\n`);
      expect(await must("etcdctl", ["--endpoints", member.endpoint, "put", "foo", "bar"])).toBe("OK\n");
    } finally {
      receiver.kill();
    }
  },
);

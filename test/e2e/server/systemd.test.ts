/** Tests the units in deploy/, and the notification that systemd waits for. Skipped if the needed tools are missing. */
import { spawn, spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { Member, must, ourBin, repoRoot, temporaryFolder, until } from "../harness/processes.ts";

const has = (program: string): boolean => spawnSync(program, ["--version"]).status === 0;

const UNITS = ["etcd.service", "etcd-backup.service"];
const deployed = (name: string): string => fs.readFileSync(path.join(repoRoot, "deploy", name), "utf8");

it("the backup's unit has no setting or specifier that systemd 239 lacks", () => {
  const known =
    `Description Wants After WantedBy Environment EnvironmentFile ExecStart Restart RestartSec DynamicUser UMask
    StateDirectory StateDirectoryMode CapabilityBoundingSet PrivateDevices ProtectHome RestrictAddressFamilies
    SystemCallFilter SystemCallErrorNumber`.split(/\s+/);
  const lines = deployed("etcd-backup.service").match(/^\w+=.*/gm)!;
  expect(lines.filter((line) => !known.includes(line.split("=")[0]!) || line.includes("%"))).toEqual([]);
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
  using folder = temporaryFolder("unit");
  const unit = path.join(folder.path, name);
  // systemd resolves a bare program name only in system folders, so use an absolute path.
  fs.writeFileSync(unit, deployed(name).replace(/^ExecStart=(?!\/)/m, `ExecStart=${ourBin}/`));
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

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import os from "node:os";
import path from "node:path";
import { createInterface } from "node:readline";
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { lockForReading } from "./database-lock.ts";
import { DataDirLockedError, lockDataDir, lockForServer, refuseIfInUse } from "./lock.ts";
import { commandInNamespace } from "../testing/namespaces.ts";

let dir: string;
const children: ChildProcess[] = [];

/** Locks the directory for each line read from stdin, and prints the result. */
const PROGRAM = `
  import { createInterface } from "node:readline";
  import { lockDataDir } from ${JSON.stringify(new URL("lock.ts", import.meta.url))};
  const dir = process.argv[1];
  createInterface({ input: process.stdin }).on("line", () => lockDataDir({ memberDir: dir, walDir: dir + "/wal" }).then(
    () => console.log("locked"),
    (error) => console.log(error.name === "DataDirLockedError" ? "refused" : error.stack),
  ));
  console.log("ready");`;

beforeEach(() => {
  dir = fs.mkdtempSync(path.join(os.tmpdir(), "lock-test-"));
});
afterEach(async () => {
  for (const child of children.splice(0)) await kill(child);
  fs.rmSync(dir, { recursive: true, force: true });
});

const target = () => ({ memberDir: dir, walDir: path.join(dir, "wal") });

async function kill(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const exit = once(child, "exit");
  child.kill("SIGKILL");
  await exit;
}

interface Contender {
  readonly child: ChildProcess;
  /** Returns the next line that the process prints. */
  answer(): Promise<string>;
  lock(): Promise<string>;
}

/** Starts another process that locks the directory on demand; `prefix` is a command to run it with. */
async function contender(prefix: readonly string[] = []): Promise<Contender> {
  const [command = "", ...args] = [...prefix, process.execPath, "--conditions=etcd-ts-source", "--eval", PROGRAM, dir];
  const child = spawn(command, args, { stdio: ["pipe", "pipe", "inherit"] });
  children.push(child);
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const answer = async () => String((await lines.next()).value);
  expect(await answer()).toBe("ready");
  const lock = () => {
    child.stdin.write("lock\n");
    return answer();
  };
  return { child, answer, lock };
}

async function lockElsewhere(): Promise<ChildProcess> {
  const { child, lock } = await contender();
  expect(await lock()).toBe("locked");
  return child;
}

describe("lockForReading()", () => {
  it("takes the lock if the directory is writable", async () => {
    await using _lock = await lockForReading(target());
    await expect(lockDataDir(target())).rejects.toThrow(DataDirLockedError);
  });

  // Permissions do not restrict root.
  it.skipIf(process.getuid?.() === 0)("only checks for other processes if the directory is read-only", async () => {
    fs.chmodSync(dir, 0o500);
    try {
      await using _lock = await lockForReading(target());
      expect(fs.readdirSync(dir)).toEqual([]);
      fs.chmodSync(dir, 0o700);
      await using _writer = await lockDataDir(target());
      fs.chmodSync(dir, 0o500);
      await expect(lockForReading(target())).rejects.toThrow(DataDirLockedError);
      // The writer removes its socket at the end of this block.
      fs.chmodSync(dir, 0o700);
    } finally {
      fs.chmodSync(dir, 0o700);
    }
  });
});

describe("lockDataDir()", () => {
  it("refuses a second holder and names the first, until the first releases the lock", async () => {
    const lock = await lockDataDir(target());
    await expect(lockDataDir(target())).rejects.toThrow(
      new RegExp(`in use by another process \\(pid ${process.pid}\\)`),
    );
    await lock.release();
    await (await lockDataDir(target())).release();
    expect(fs.readdirSync(dir)).toEqual([]);
  });

  it("succeeds after the holder was killed", async () => {
    const child = await lockElsewhere();
    await expect(lockDataDir(target())).rejects.toThrow(DataDirLockedError);
    await kill(child);
    expect(fs.readdirSync(dir)).toHaveLength(1);
    await (await lockDataDir(target())).release();
    expect(fs.readdirSync(dir)).toEqual([]);
  });

  it("gives the lock to one of many processes racing after a kill, in network namespaces if possible", async () => {
    const prefix = commandInNamespace("net");
    const count = process.env["ETCD_TS_LEVEL"] === "quick" ? 3 : 6;
    const contenders = await Promise.all(Array.from({ length: count }, () => contender(prefix)));
    for (let round = 0; round < count; round++) {
      const answers = await Promise.all(contenders.map((each) => each.lock()));
      expect(answers.toSorted()).toEqual(["locked", ...contenders.slice(1).map(() => "refused")]);
      const holder = answers.indexOf("locked");
      await kill((contenders[holder] as Contender).child);
      contenders[holder] = await contender(prefix);
    }
  });

  it("detects a holder that is suspended by SIGSTOP", async () => {
    const child = await lockElsewhere();
    child.kill("SIGSTOP");
    await expect(lockDataDir(target())).rejects.toThrow(DataDirLockedError);
  });

  it.for(["usual", "long", "missing", "read-only like /tmp"])(
    "locks a directory whose path is too long for a socket address, if TMPDIR is %s",
    async (kind, { skip }) => {
      const memberDir = path.join(dir, "x".repeat(120));
      fs.mkdirSync(memberDir);
      if (kind !== "usual") vi.stubEnv("TMPDIR", kind === "long" ? memberDir : path.join(dir, "none"));
      onTestFinished(() => void vi.unstubAllEnvs());
      using symlink = vi.spyOn(fs.promises, "symlink");
      if (kind.startsWith("read-only")) {
        if (process.platform !== "linux") skip("needs /proc");
        symlink.mockRejectedValue(Object.assign(new Error("read-only"), { code: "EROFS" }));
      }
      const lock = await lockDataDir({ memberDir, walDir: memberDir });
      await expect(lockDataDir({ memberDir, walDir: memberDir })).rejects.toThrow(/in use by another process .pid/);
      await lock.release();
      expect(fs.readdirSync(memberDir)).toEqual([]);
    },
  );

  it.skipIf(process.platform !== "linux")(
    "refuses if another program has locked one of the files",
    async ({ skip }) => {
      fs.mkdirSync(path.join(dir, "snap"));
      fs.writeFileSync(path.join(dir, "snap/db"), "");
      const child = spawn("flock", ["-x", path.join(dir, "snap/db"), "-c", "echo locked; exec cat"], {
        stdio: ["pipe", "pipe", "ignore"],
      });
      children.push(child);
      const started = await Promise.race([
        once(child, "error").then(() => false),
        once(child.stdout, "data").then(() => true),
      ]);
      skip(!started, "flock(1) is not installed");
      await expect(lockDataDir(target())).rejects.toThrow(/snap\/db is locked by another process/);
      child.stdin.end();
      await once(child, "exit");
      await (await lockDataDir(target())).release();
    },
  );
});

it.skipIf(process.platform === "win32")("any user can probe the socket of a killed process", async () => {
  const other = await contender();
  expect(await other.lock()).toBe("locked");
  await kill(other.child);
  expect(fs.readdirSync(dir).map((name) => fs.statSync(path.join(dir, name)).mode & 0o777)).toEqual([0o666]);
});

it.runIf(process.platform === "linux")(
  "without sockets, the tools exclude each other and the server refuses",
  async () => {
    using _listen = vi.spyOn(net.Server.prototype, "listen").mockImplementation(function (this: net.Server, address) {
      // As on exfat-fuse.
      fs.writeFileSync(String(address), "");
      process.nextTick(() => this.emit("error", Object.assign(new Error("injected"), { code: "EIO" })));
      return this;
    });
    const lock = await lockDataDir(target());
    await expect(lockDataDir(target())).rejects.toThrow("is in use by another process");
    await expect(refuseIfInUse(target())).rejects.toThrow("is in use by another process");
    await lock.release();

    await expect(lockForServer(target())).rejects.toThrow("creating a socket failed");
    await (await lockDataDir(target())).release();
    expect(fs.readdirSync(dir)).toEqual([]);
  },
);

it.runIf(process.platform === "linux")("a lock taken on a full disk holds after space was freed", async () => {
  using _listen = vi.spyOn(net.Server.prototype, "listen").mockImplementationOnce(function (this: net.Server) {
    process.nextTick(() => this.emit("error", Object.assign(new Error("injected"), { code: "ENOSPC" })));
    return this;
  });
  const lock = await lockDataDir(target());
  await expect(lockDataDir(target())).rejects.toThrow("is in use by another process");
  await expect(lockForServer(target())).rejects.toThrow("is in use by another process");
  await lock.release();

  await (await lockForServer(target())).release();
  expect(fs.readdirSync(dir)).toEqual([]);
});

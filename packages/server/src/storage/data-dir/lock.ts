/**
 * Exclusive lock on a member's directory.
 *
 * Node cannot lock files, so the lock is a listening Unix socket in the directory. The kernel closes the socket when
 * its process ends, even after a crash. Any process on the machine that sees the directory can connect to the socket,
 * regardless of its network or PID namespace. So two containers that share a volume exclude each other.
 *
 * Each process that wants the lock is a candidate with its own socket, `lock.<random>.sock`:
 *
 * 1. Listen under a temporary name, then rename. A `.sock` file thus refuses connections only if its owner is dead.
 * 2. Only then list the directory and connect to every other socket. The candidate gets the lock if all are dead.
 *
 * Safety: of two processes that have completed step 1, the later one finds the socket of the earlier one in step 2, so
 * they cannot both get the lock. Removing dead sockets is safe because no name is used twice.
 *
 * Progress: if candidates find each other, the one whose name sorts first waits for the others to give up.
 *
 * SMB, exFAT and some FUSE file systems cannot hold a socket, and a full disk may have no room for one. There the tools
 * take flock(2) on the directory itself, which has the same reach, and leaves no file. The server does not start there.
 * Each kind of holder first takes its own lock, and then looks for the other kind, so the two exclude each other too.
 *
 * On Windows, the lock is a named pipe: only one process on the machine can create a pipe with a given name.
 */
import { createHash, randomBytes } from "node:crypto";
import fs from "node:fs/promises";
import net from "node:net";
import os from "node:os";
import path from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { renameSafely } from "@etcd-ts/formats/publish";
import { errnoCode, errnoText, isOutOfSpace } from "../../lib/go-errors.ts";
import { findLockedFile, openLocked } from "./file-locks.ts";
import { hasCode } from "../file-system.ts";
import { DataDirError, isKeptFolder } from "./data-dir.ts";

/** Limit for a socket's path: 104 (macOS) or 108 (Linux) bytes, including the terminating zero. */
const SOCKET_PATH_BYTES_MAX = 103;
const ID_BYTES = 8;
const OWN_DESCRIPTORS = "/proc/self/fd";
const socketName = (id: string) => `lock.${id}.sock`;
const temporaryName = (id: string) => `lock.${id}.new`;
/** Timeout of a probe. A process that does not answer in time (e.g. it is suspended) counts as the lock holder. */
const ANSWER_TIMEOUT_MS = 2_000;
/** Maximum probe attempts. A process that is exiting or releasing the lock may disconnect without answering. */
const ATTEMPTS_MAX = 20;
/** Maximum number of polls while waiting for the other candidates to give up (10 s in total). */
const CANDIDATE_POLLS_MAX = 500;
const POLL_INTERVAL_MS = 20;
/** How file systems refuse a socket. exfat-fuse creates a regular file, for which the kernel reports EIO. */
const NO_SOCKETS = ["EPERM", "ENOTSUP", "EOPNOTSUPP", "ENOSYS", "EIO", "EINVAL", "EACCES"];

/** Another process uses the directory. */
export class DataDirLockedError extends Error {
  override readonly name = "DataDirLockedError";
}

export interface DataDirLock extends AsyncDisposable {
  release(): Promise<void>;
  /** Must be called after the directory was renamed. */
  setDirectory(memberDir: string): void;
}

export interface LockTarget {
  /** `<data-dir>/member`; must exist. */
  readonly memberDir: string;
  /** Directory of the WAL segments. */
  readonly walDir: string;
}

/** Returns whether a file in the directory is a socket of the lock, whether its process is alive or not. */
export const isLockFile = (name: string): boolean => /^lock\.[0-9a-f]+\.(?:sock|new)$/.test(name);

/** Locks the directory. Rejects with {@link DataDirLockedError} if another member or a real etcd uses it. */
export const lockDataDir = (target: LockTarget): Promise<DataDirLock> => takeLock(target, { needsSocket: false });

/** Like {@link lockDataDir}, but refuses the file systems without sockets: they cannot replace the server's open database. */
export const lockForServer = (target: LockTarget): Promise<DataDirLock> => takeLock(target, { needsSocket: true });

async function takeLock(target: LockTarget, { needsSocket }: { readonly needsSocket: boolean }): Promise<DataDirLock> {
  const lock = new LockSocket(await fs.realpath(target.memberDir));
  try {
    await (process.platform === "win32" ? lock.lockPipe() : lock.lockDirectory(needsSocket));
    await refuseIfFilesAreLocked(target);
  } catch (error) {
    await lock.release();
    throw error;
  }
  return lock;
}

/**
 * Locks the directory for tools that only read the member's files. If the directory is read-only, not writable for
 * the user, kept by a restore, or too full for a lock, checks once that no other process uses it.
 */
export async function lockOrCheck(target: LockTarget): Promise<DataDirLock> {
  if (!isKeptFolder(target.memberDir) && (await isWritable(target.memberDir))) {
    try {
      return await lockDataDir(target);
    } catch (error) {
      if (!isOutOfSpace((error as Error).cause)) throw error;
    }
  }
  await refuseIfInUse(target);
  const release = async (): Promise<void> => {};
  return { release, setDirectory: () => {}, [Symbol.asyncDispose]: release };
}

async function isWritable(dir: string): Promise<boolean> {
  try {
    await fs.access(dir, fs.constants.W_OK);
    return true;
  } catch (error) {
    if (!hasCode(error, "EROFS") && !hasCode(error, "EACCES") && !hasCode(error, "EPERM")) throw error;
    return false;
  }
}

/** Rejects if a member or a real etcd uses the directory. For tools that must not write anything there. */
export async function refuseIfInUse(target: LockTarget): Promise<void> {
  const dir = await fs.realpath(target.memberDir);
  await refuseIfAnswered(dir);
  if (process.platform !== "win32") await refuseIfLockedWithoutSocket(dir);
  await refuseIfFilesAreLocked(target);
}

async function refuseIfLockedWithoutSocket(dir: string): Promise<void> {
  const probing = await openLocked(dir).catch(() => undefined);
  if (probing === "taken") throw inUseError(dir);
  await probing?.close();
}

async function refuseIfAnswered(dir: string): Promise<void> {
  const sockets =
    process.platform === "win32" ? [pipeName(dir)] : (await lockSockets(dir)).map((name) => ({ dir, name }));
  for (const socket of sockets) {
    const answer = await probe(socket);
    if (answer.state === "forbidden" && typeof socket !== "string") throw forbiddenError(socket);
    if (answer.state !== "dead") throw inUseError(dir, answer.pid);
  }
}

/** Calls {@link refuseIfInUse} if `file` is a member's database, by its name or through a link. */
export async function refuseIfDatabaseInUse(file: string): Promise<void> {
  // A descriptor's file may have no name.
  const real = await fs.realpath(file).catch(() => path.resolve(file));
  for (const name of new Set([path.resolve(file), real])) {
    if (!/^db(?:\.lmdb)?$/.test(path.basename(name)) || path.basename(path.dirname(name)) !== "snap") continue;
    const memberDir = path.join(name, "..", "..");
    await refuseIfInUse({ memberDir, walDir: path.join(memberDir, "wal") });
  }
}

export async function refuseIfFilesAreLocked(target: LockTarget): Promise<void> {
  const problem = await findLockedFile(target);
  if (problem !== undefined) throw new DataDirLockedError(problem);
}

/** Socket of this process, first as a candidate for the lock, then as its holder. */
class LockSocket implements DataDirLock {
  #dir: string;
  readonly #id = randomBytes(ID_BYTES).toString("hex");
  #isHolder = false;
  /** Holds the lock in place of the socket. */
  #lockedDirectory: fs.FileHandle | undefined;
  readonly #server = net.createServer((socket) => {
    socket.on("error", () => {});
    // Destroy it once the text is sent: a client that never closes its side must not delay the release.
    socket.end(`${this.#isHolder ? "holder" : "candidate"} ${process.pid}\n`, () => socket.destroy());
  });

  constructor(dir: string) {
    this.#dir = dir;
  }

  async lockDirectory(needsSocket: boolean): Promise<void> {
    const temporary = { dir: this.#dir, name: temporaryName(this.#id) };
    const failure = await this.#createSocket(temporary);
    if (failure) {
      await fs.rm(path.join(this.#dir, temporary.name), { force: true }).catch(() => {});
      return this.#lockWithoutSocket(failure, needsSocket);
    }
    for (let polls = 0; await this.#hasOtherCandidates(polls >= CANDIDATE_POLLS_MAX); polls++)
      await delay(POLL_INTERVAL_MS);
    this.#isHolder = true;
    await refuseIfLockedWithoutSocket(this.#dir);
    for (const name of await fs.readdir(this.#dir)) {
      if (isLockFile(name) && name.endsWith(".new")) await fs.rm(path.join(this.#dir, name), { force: true });
    }
  }

  /** Returns the error if the file system refuses the socket. */
  async #createSocket(temporary: SocketFile): Promise<Error | undefined> {
    const failure = await withSocketPath(temporary, (address) => this.#listen(address));
    if (failure) return failure;
    try {
      // Connecting needs write permission, and other users must be able to find out that this process has died. The
      // directory's permissions decide who can reach the socket.
      await fs.chmod(path.join(this.#dir, temporary.name), 0o666);
      await renameSafely(path.join(this.#dir, temporary.name), path.join(this.#dir, socketName(this.#id)));
      return undefined;
    } catch (error) {
      if (isOutOfSpace(error)) return error as Error;
      // Only a process that has just got the lock removes the temporary names of others.
      throw hasCode(error, "ENOENT") ? inUseError(this.#dir) : error;
    }
  }

  async #lockWithoutSocket(cause: Error, needsSocket: boolean): Promise<void> {
    const code = errnoCode(cause) ?? cause.message;
    const isFull = isOutOfSpace(cause);
    const reason = isFull || code === "EROFS" ? errnoText(cause) : `creating a socket failed: ${code}`;
    const problem = `cannot lock data directory ${this.#dir}: ${reason}`;
    const lacksSockets = isFull || (NO_SOCKETS.includes(code) && (await isWritable(this.#dir)));
    if (needsSocket || !lacksSockets) throw new DataDirLockedError(problem);

    const handle = await openLocked(this.#dir, { isExclusive: true });
    if (handle === "taken") throw inUseError(this.#dir);
    if (!handle && isFull) {
      // The advice about space is for a stopped member.
      await refuseIfAnswered(this.#dir);
      throw new DataDirError(problem, { cause });
    }
    if (!handle) throw new DataDirError(`${problem}; on a file system without sockets, install flock (util-linux)`);
    this.#lockedDirectory = handle;
    // The refusal may apply to this process only, so that a member has a socket here.
    await refuseIfAnswered(this.#dir);
  }

  /** Returns whether there are other candidates that will give up. Rejects if this candidate has to give up. */
  async #hasOtherCandidates(isLastPoll: boolean): Promise<boolean> {
    let hasOthers = false;
    const own = socketName(this.#id);
    for (const name of await lockSockets(this.#dir)) {
      if (name === own) continue;
      const answer = await probe({ dir: this.#dir, name });
      if (answer.state === "dead") await fs.rm(path.join(this.#dir, name), { force: true }).catch(unlessOutOfSpace);
      else if (answer.state === "forbidden") throw forbiddenError({ dir: this.#dir, name });
      else if (answer.state === "holder" || name < own || isLastPoll) throw inUseError(this.#dir, answer.pid);
      else hasOthers = true;
    }
    return hasOthers;
  }

  async lockPipe(): Promise<void> {
    const name = pipeName(this.#dir);
    if (await this.#listen(name)) throw inUseError(this.#dir, (await probe(name)).pid);
    this.#isHolder = true;
  }

  /** Returns the error, or undefined on success. */
  #listen(address: string): Promise<Error | undefined> {
    return new Promise((resolve) => {
      this.#server.on("error", resolve);
      this.#server.listen(address, () => resolve(undefined));
      this.#server.unref();
    });
  }

  setDirectory(memberDir: string): void {
    this.#dir = memberDir;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  async release(): Promise<void> {
    await this.#lockedDirectory?.close();
    this.#lockedDirectory = undefined;
    await new Promise<void>((resolve) => this.#server.close(() => resolve()));
    if (process.platform === "win32") return;
    // A full btrfs may refuse even a deletion. The socket is dead, so the next holder removes it.
    await fs.rm(path.join(this.#dir, socketName(this.#id)), { force: true }).catch(unlessOutOfSpace);
  }
}

function unlessOutOfSpace(error: unknown): void {
  if (!isOutOfSpace(error)) throw error;
}

interface SocketFile {
  readonly dir: string;
  readonly name: string;
}

const lockSockets = async (dir: string): Promise<string[]> =>
  (await fs.readdir(dir)).filter((name) => isLockFile(name) && name.endsWith(".sock"));

function pipeName(dir: string): string {
  const digest = createHash("sha256").update(dir.toLowerCase()).digest("hex").substring(0, 32);
  return `\\\\.\\pipe\\etcd-ts-${digest}`;
}

function inUseError(dir: string, pid = ""): DataDirLockedError {
  return new DataDirLockedError(`data directory ${dir} is in use by another process${pid ? ` (pid ${pid})` : ""}`);
}

const forbiddenError = ({ dir, name }: SocketFile): DataDirLockedError =>
  new DataDirLockedError(
    `data directory ${dir} is in use by another user, or was until that process was killed: ` +
      `if no etcd or etcdutl uses it, remove ${path.join(dir, name)}`,
  );

const fitsAddress = (address: string): boolean => Buffer.byteLength(address) <= SOCKET_PATH_BYTES_MAX;

/** Calls `use` with a path of the socket that fits into a socket address, through a short name of its directory if needed. */
async function withSocketPath<T>({ dir, name }: SocketFile, use: (address: string) => Promise<T>): Promise<T> {
  const direct = path.join(dir, name);
  if (fitsAddress(direct)) return use(direct);
  for (const folder of new Set([os.tmpdir(), "/tmp"])) {
    const link = path.join(folder, `etcd-ts-${randomBytes(ID_BYTES).toString("hex")}`);
    const address = path.join(link, name);
    if (!fitsAddress(address) || !(await succeeds(fs.symlink(dir, link)))) continue;
    return await use(address).finally(() => fs.rm(link, { force: true }));
  }
  // A container with a read-only root may have no temporary folder.
  if (!(await succeeds(fs.access(OWN_DESCRIPTORS)))) {
    throw new DataDirError(
      `cannot lock data directory ${dir}: its path is too long for a socket; use a shorter path, or set TMPDIR to a writable folder with a short path`,
    );
  }
  const handle = await fs.open(dir);
  return await use(path.join(OWN_DESCRIPTORS, String(handle.fd), name)).finally(() => handle.close());
}

const succeeds = (step: Promise<unknown>): Promise<boolean> =>
  step.then(
    () => true,
    () => false,
  );

interface ProbeResult {
  /** `forbidden`: this user may not connect, so the process may be alive or not. */
  readonly state: "dead" | "candidate" | "holder" | "forbidden";
  readonly pid: string;
}

/** Returns the state of the process behind a socket; "dead" only if the kernel reports that nothing listens. */
async function probe(socket: SocketFile | string): Promise<ProbeResult> {
  if (typeof socket !== "string") return withSocketPath(socket, probe);
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const answer = await probeOnce(socket);
    if (answer) return answer;
    await delay(POLL_INTERVAL_MS);
  }
  return { state: "holder", pid: "" };
}

/** Returns undefined if the connection was closed without an answer. */
function probeOnce(address: string): Promise<ProbeResult | undefined> {
  return new Promise((resolve) => {
    let text = "";
    const connection = net.connect(address);
    const finish = (answer: ProbeResult | undefined) => {
      connection.destroy();
      resolve(answer);
    };
    connection.setTimeout(ANSWER_TIMEOUT_MS, () => finish({ state: "holder", pid: "" }));
    connection.on("data", (piece) => {
      text += piece.toString("latin1");
      const [, state, pid] = /^(candidate|holder) (\d+)\n$/.exec(text) ?? [];
      if (state && pid) finish({ state: state as ProbeResult["state"], pid });
    });
    connection.on("error", (error) => {
      if (hasCode(error, "ECONNREFUSED") || hasCode(error, "ENOENT")) finish({ state: "dead", pid: "" });
      else if (hasCode(error, "ECONNRESET") || hasCode(error, "EPIPE")) finish(undefined);
      else if (hasCode(error, "EACCES")) finish({ state: "forbidden", pid: "" });
      else finish({ state: "holder", pid: "" });
    });
    connection.on("close", () => finish(undefined));
  });
}

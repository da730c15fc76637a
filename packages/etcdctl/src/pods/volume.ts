// Works on a pod's volume through the helper container: downloads the member's database, and replaces its data directory.
import { createHash, randomBytes } from "node:crypto";
import fs from "node:fs";
import { posix as path } from "node:path";
import { PassThrough, Writable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { humanBytes, sentence } from "@etcd-ts/cli";
import { linesOf, type Result } from "../hosts/execute.ts";
import { shell } from "../hosts/network.ts";
import { requireFreeSpace } from "../hosts/free-space.ts";
import { errorsOf, HostError } from "../hosts/steps.ts";
import type { Helper } from "./helper.ts";
import { SEE_MANUAL_PROCEDURE } from "./kubectl.ts";
import type { Mount } from "./objects.ts";
import type { EtcdPod } from "./settings.ts";
import { datedName } from "@etcd-ts/formats/publish";

const STAGING = ".etcd-join-";

/** Prints a fact on each line. It fails at a directory that it cannot use, which would otherwise look empty. */
export const SURVEY = `set -e; root=$1 data=$2 wal=$3
for dir in "$root" "$data" "$data/member" "$data/member/snap" "$wal"; do
  [ ! -e "$dir" ] || { [ -r "$dir" ] && [ -x "$dir" ]; } || { echo "$dir: permission denied" >&2; exit 1; }
done
for dir in "$data" "$data/member" "$wal"; do
  [ ! -e "$dir" ] || [ -w "$dir" ] || { echo "$dir is not writable" >&2; exit 1; }
done
home=$data
if [ -w "$root" ]; then home=$root; echo isRootWritable 1; fi
kb=0
for dir in "$home"/${STAGING}*; do if [ -e "$dir" ]; then set -- $(du -sk "$dir") 0; kb=$((kb + $1)); fi; done
echo stagedKb $kb
for file in "$wal"/*.wal "$data"/member/snap/*; do if [ -e "$file" ]; then echo hasFiles 1; fi; done
if [ -e "$wal" ]; then echo walKb $(du -sk "$wal"); fi
for name in db db.lmdb; do
  if [ -e "$data/member/snap/$name" ]; then size=$(wc -c <"$data/member/snap/$name"); echo $name $size; fi
done`;

/**
 * Prints a file from an offset, and then a mark. It stays until its input ends, because `kubectl exec` drops the output that
 * is still on its way when a program exits (kubernetes/kubernetes#60140).
 */
export const DOWNLOAD = 'tail -c "+$2" "$1" && printf %s "$3" && { read _ || true; }';

export const STORE = 'set -e; umask 077; mkdir -p "$1"; cat >"$1/$2"; sync "$1/$2" "$1"; sha256sum <"$1/$2"';

/**
 * Deletes nothing. Bitnami's scripts remember the old member in three files, and with the last they would erase the new one.
 * A helper that is root gives the files to the owner of the old ones.
 */
export const EXCHANGE = `set -e; umask 077; staged=$1 data=$2 wal=$3 kept=$4 root=$5
keep() { to=$1; shift; for file; do if [ -e "$file" ]; then mkdir -p "$to"; mv "$file" "$to/"; fi; done; }
for dir in "$data/member" "$data" "$root"; do if [ -e "$dir" ]; then owner=$(stat -c %u:%g "$dir"); break; fi; done
give() { [ "$(id -u)" != 0 ] || chown -R "$owner" "$1"; }
create() { [ -d "$1" ] || { mkdir -p "$1"; give "$1"; }; }
give "$staged"; create "$data"
[ ! -e "$data/member" ] || mv "$data/member" "$kept"
[ -z "$wal" ] || keep "$kept/wal" "$wal"/*.wal "$wal"/*.tmp
keep "$kept" "$data/member_id" "$data/new_member_envs" "$data/../member_removal.log"
mv "$staged/member" "$data/member"
[ -z "$wal" ] || { create "$wal"; mv "$data"/member/wal/* "$wal/"; rm -r "$data/member/wal"; sync "$wal"; }
sync "$data/member" "$data" "$root"
if [ -e "$kept" ]; then echo kept; fi`;

/** A directory on a volume claim. */
interface Located {
  readonly mount: Mount;
  /** As etcd names it. */
  readonly dir: string;
  /** Returns the helper's path for one of etcd's on this volume. */
  inHelper(file: string): string;
}

export interface Layout {
  readonly data: Located;
  /** Undefined if the WAL is in its usual place. */
  readonly wal: Located | undefined;
  readonly mounts: readonly Mount[];
}

/** @throws HostError if a directory would not outlive the pod */
export function layoutOf({ pod, container, settings, expand }: EtcdPod): Layout {
  const locate = (given: string, inner = ""): Located => {
    const dir = path.normalize(given).replace(/\/$/, "");
    const isBelow = (file: string, { mountPath }: Mount): boolean => `${file}/`.startsWith(path.join(mountPath, "/"));
    const mount = container.volumeMounts
      ?.filter((each) => isBelow(path.join(dir, inner), each))
      .sort((a, b) => b.mountPath.length - a.mountPath.length)[0];
    const isClaim = pod.spec.volumes?.some((each) => each.name === mount?.name && each.persistentVolumeClaim);
    const title = `${dir} of pod/${pod.metadata.name}`;
    if (!mount || !isClaim) {
      const advice = "Follow docs/operating/without-ssh.md of etcd-ts, and delete the pod to start the new member.";
      throw new HostError(`${title} is not on a volume claim, so new data would not outlive the pod`, sentence(advice));
    }
    if (!isBelow(dir, mount)) throw new HostError(`${title} is spread over several volumes`, SEE_MANUAL_PROCEDURE);

    const top = path.join(mount.mountPath, mount.subPath ?? expand(mount.subPathExpr ?? ""));
    return { mount, dir, inHelper: (file) => path.join(top, path.relative(mount.mountPath, file)) };
  };
  const data = locate(settings.flag("data-dir"), "member/snap");
  const usual = path.join(data.dir, "member/wal");
  const wal = locate(settings.flag("wal-dir") || usual);
  const isUsual = wal.dir === usual && wal.mount === data.mount;
  if (!isUsual && wal.mount !== data.mount && wal.dir.startsWith(`${data.dir}/member/`))
    throw new HostError(
      `${wal.dir} of pod/${pod.metadata.name} is a mount point inside the directory member`,
      SEE_MANUAL_PROCEDURE,
    );
  return { data, wal: isUsual ? undefined : wal, mounts: [...new Set([data.mount, wal.mount])] };
}

/** Opens the file only if it is read. */
async function* piecesOf(file: string): AsyncIterable<Uint8Array> {
  yield* fs.createReadStream(file);
}

async function sha256Of(file: string): Promise<string> {
  const hash = createHash("sha256");
  await pipeline(fs.createReadStream(file), hash);
  return hash.digest("hex");
}

export class Volume {
  readonly #helper: Helper;
  readonly #layout: Layout;
  readonly #facts: ReadonlyMap<string, number>;
  readonly #runId = randomBytes(4).toString("hex");

  private constructor(helper: Helper, layout: Layout, facts: ReadonlyMap<string, number>) {
    this.#helper = helper;
    this.#layout = layout;
    this.#facts = facts;
  }

  static async survey(helper: Helper, layout: Layout): Promise<Volume> {
    const { data, wal } = layout;
    const walDir = wal ? wal.inHelper(wal.dir) : data.inHelper(`${data.dir}/member/wal`);
    const words = shell(SURVEY, data.inHelper(data.mount.mountPath), data.inHelper(data.dir), walDir);
    const { stdout } = await helper.must(words, `cannot read ${data.dir}`);
    const facts = linesOf(stdout).map((line) => line.split(" "));
    return new Volume(helper, layout, new Map(facts.map(([name = "", value]) => [name, Number(value)])));
  }

  get hasFiles(): boolean {
    return this.#facts.has("hasFiles");
  }

  /** The file's name in `member/snap`, and its size. */
  get database(): { readonly name: string; readonly bytes: number } | undefined {
    const name = ["db.lmdb", "db"].find((each) => this.#facts.has(each));
    return name === undefined ? undefined : { name, bytes: this.#facts.get(name) ?? 0 };
  }

  /** Where the new member is built, and the old one kept. Bitnami's scripts may delete all that is in the data directory. */
  get #workDir(): string {
    const { mount, dir } = this.#layout.data;
    return this.#facts.has("isRootWritable") ? mount.mountPath : dir;
  }

  #path(...parts: string[]): string {
    return this.#layout.data.inHelper(path.join(...parts));
  }

  get #staged(): string {
    return this.#path(this.#workDir, STAGING + this.#runId);
  }

  get #databaseFile(): string {
    return this.#path(this.#layout.data.dir, "member/snap", this.database?.name ?? "");
  }

  /** Writes the database from this offset on to `copy`. Returns where it has got to, and whether that is the end. */
  async #downloadFrom(
    start: number,
    copy: fs.promises.FileHandle,
  ): Promise<{ end: number; isComplete: boolean; result: Result }> {
    const mark = randomBytes(16).toString("hex");
    const input = new PassThrough();
    let end = start;
    /** The last bytes are held back, because they may be the mark. */
    let tail = Buffer.alloc(0);
    const output = new Writable({
      write(piece: Buffer, _, done) {
        const all = Buffer.concat([tail, piece]);
        const data = all.subarray(0, Math.max(0, all.length - mark.length));
        tail = all.subarray(data.length);
        end += data.length;
        if (tail.toString() === mark) input.end("\n");
        copy.appendFile(data).then(() => done(), done);
      },
    });
    output.on("error", () => input.end());

    const words = shell(DOWNLOAD, this.#databaseFile, String(start + 1), mark);
    const result = await this.#helper.launch(words, { input, output });
    if (output.errored) throw new HostError(`cannot write the copy of the database: ${output.errored.message}`);
    return { end, isComplete: input.writableEnded, result };
  }

  /** Resumes after a lost connection, as long as each attempt brings more. Returns the copy's SHA-256. */
  async downloadDatabase(file: string): Promise<string> {
    await using copy = await fs.promises.open(file, "ax");
    for (let start = 0; ;) {
      const { end, isComplete, result } = await this.#downloadFrom(start, copy);
      if (isComplete) return await sha256Of(file);
      if (end === start) {
        const sizes = `${humanBytes(end)} of ${humanBytes(this.database?.bytes ?? 0)} have arrived`;
        throw new HostError(`cannot copy the database of ${this.#helper.address}: ${sizes}`, errorsOf(result));
      }
      start = end;
    }
  }

  async databaseSha256(): Promise<string> {
    const { stdout } = await this.#helper.must(["sha256sum", this.#databaseFile], "cannot read the database");
    return stdout.split(" ")[0] ?? "";
  }

  /** @throws HostError unless a database of this size fits beside the old one, once the uploads of other runs are gone */
  requireFreeSpace(dbBytes: number): Promise<void> {
    const { data, wal } = this.#layout;
    const movedBytes = wal && wal.mount !== data.mount ? 1024 * (this.#facts.get("walKb") ?? 0) : 0;
    const bytes = Math.max(0, dbBytes + movedBytes - 1024 * (this.#facts.get("stagedKb") ?? 0));
    const advice = "Enlarge the pod's volume claim, or free disk space on it.";
    return requireFreeSpace(this.#helper, this.#path(this.#workDir), { title: "the new member", bytes }, advice);
  }

  /** Never fails, because the helper may be gone. @param runs `all` includes what killed runs have left */
  async removeStaged(runs: "own" | "all"): Promise<void> {
    const prefix = runs === "own" ? this.#staged : this.#path(this.#workDir, STAGING);
    await this.#helper.uninterrupted.run(shell('rm -rf "$1"*', prefix)).catch(() => {});
  }

  /** Copies the member of a data directory on this machine beside the pod's own. */
  async upload(dataDir: string): Promise<void> {
    for (const file of fs.globSync("member/{snap,wal}/*", { cwd: dataDir })) {
      const local = path.join(dataDir, file);
      const words = shell(STORE, path.join(this.#staged, path.dirname(file)), path.basename(file));
      const { stdout } = await this.#helper.must(words, `cannot store ${file}`, piecesOf(local));
      if (!stdout.startsWith(await sha256Of(local)))
        throw new HostError(`${file} was damaged or cut off on its way to ${this.#helper.address}`);
    }
  }

  /** Puts the uploaded member in place. Returns the directory with the old files, if there were any. */
  async exchange(nowMs: number): Promise<string | undefined> {
    const { data, wal } = this.#layout;
    const kept = path.join(this.#workDir, datedName("member.replaced-", nowMs));
    const dirs = [this.#path(data.dir), wal?.inHelper(wal.dir) ?? "", this.#path(kept), this.#path(this.#workDir)];
    const { stdout } = await this.#helper.uninterrupted.must(
      shell(EXCHANGE, this.#staged, ...dirs),
      "cannot replace the data directory",
    );
    return stdout.includes("kept") ? kept : undefined;
  }
}

// Remembers a run that did not finish, or that skipped keys, so that the next run of the same command leaves the same
// keys alone. The file has the revision at which the first run began, then one line with a hash for each skipped key,
// and the records of its writes.
import { createHash } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import type { Io } from "@etcd-ts/cli";

/** After this time without a run, the same command counts as a new one. */
const LIFETIME_MS = 7 * 86_400_000;

const hashOf = (data: string | Uint8Array): string => createHash("sha256").update(data).digest("hex").slice(0, 32);

export class Journal {
  readonly #file: string | undefined;
  readonly #skipped: ReadonlySet<string>;
  /** The revision at which an earlier run began; undefined if there was none. */
  readonly earlierRevision: number | undefined;
  /** The lines of earlier runs, among them those of {@link addRecord}. */
  readonly records: readonly string[];
  /** Whether the next run will find this one. A home directory may be missing or read-only. */
  isSaved = false;

  /**
   * @param run.id identifies cluster and command
   * @param run.revision the cluster's current revision
   * @param run.isNew ignores an earlier run
   */
  constructor(env: Io["env"], run: { readonly id: string; readonly revision: number; readonly isNew: boolean }) {
    // Windows sets LOCALAPPDATA, but not HOME.
    const usual = env["HOME"] ? path.join(env["HOME"], ".local", "state") : env["LOCALAPPDATA"];
    const base = env["XDG_STATE_HOME"] || usual;
    this.#file = base ? path.join(base, "etcdctl", `run-${hashOf(run.id)}`) : undefined;
    const [first, ...lines] = run.isNew ? [] : this.#read();
    // A higher revision belongs to the time before a restore.
    const isValid = Number.isSafeInteger(Number(first)) && Number(first) > 0 && Number(first) <= run.revision;
    this.earlierRevision = isValid ? Number(first) : undefined;
    this.records = isValid ? lines : [];
    this.#skipped = new Set(this.records.filter((line) => /^[\da-f]+$/.test(line)));
  }

  #read(): readonly string[] {
    try {
      if (this.#file === undefined || Date.now() - fs.statSync(this.#file).mtimeMs > LIFETIME_MS) return [];
      return fs.readFileSync(this.#file, "latin1").split("\n");
    } catch {
      return [];
    }
  }

  wasSkipped(key: Uint8Array): boolean {
    return this.#skipped.size > 0 && this.#skipped.has(hashOf(key));
  }

  /** Call before the first write. */
  begin(revision: number): void {
    this.#change((file) => {
      fs.mkdirSync(path.dirname(file), { recursive: true, mode: 0o700 });
      if (this.earlierRevision === undefined) fs.writeFileSync(file, `${revision}\n`, { mode: 0o600 });
      else fs.appendFileSync(file, "\n");
    });
  }

  addSkipped(key: Uint8Array): void {
    this.addRecord(hashOf(key));
  }

  addRecord(line: string): void {
    if (this.isSaved) this.#change((file) => fs.appendFileSync(file, `${line}\n`));
  }

  remove(): void {
    this.#change((file) => fs.rmSync(file, { force: true }));
  }

  #change(change: (file: string) => void): void {
    if (this.#file === undefined) return;
    try {
      change(this.#file);
      this.isSaved = true;
    } catch {
      this.isSaved = false;
    }
  }
}

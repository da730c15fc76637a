/**
 * Keeps the remaining TTLs of leases (lease/remainders.ts) as they were at the member's last raft snapshot. A start
 * gets the later ones from the log. A file of another snapshot is ignored, because it may lack a renewal.
 *
 *   index 50 term 6
 *   crc32c 1234567890      of all other lines. A stored file may lack this line.
 *   ID SECONDS TERM        for each lease
 */
import fs from "node:fs";
import path from "node:path";
import { publish } from "@etcd-ts/formats/publish";
import type { Lessor } from "../../lease/index.ts";
import { crc32c } from "../../lib/crc32c.ts";
import type { Logger } from "../../lib/log.ts";

/** Enough for six million leases. */
const FILE_BYTES_MAX = 256 * 1024 * 1024;

const ROW = /^(-?\d+) (\d+) (\d+)\n/gm;

const checksumOf = (head: string, rows: string): number => crc32c(Buffer.from(head + rows, "latin1"));

/** Returns undefined if there is no file. Throws if it is unreadable or damaged. */
function readChecked(file: string): { index: number; term: number; rows: string } | undefined {
  const stat = fs.statSync(file, { throwIfNoEntry: false });
  if (!stat) return undefined;
  if (!stat.isFile()) throw new Error("it is not a regular file");
  if (stat.size > FILE_BYTES_MAX) throw new Error(`it is too large, with ${stat.size} bytes`);

  const text = fs.readFileSync(file, "latin1");
  const match = /^(index (\d+) term (\d+)\n)(?:crc32c (\d+)\n)?/.exec(text);
  if (!match) throw new Error("its first line is damaged");

  const [start, head = "", index, term, checksum] = match;
  const rows = text.substring(start.length);
  if (checksum !== undefined && Number(checksum) !== checksumOf(head, rows)) throw new Error("its checksum is wrong");
  if (rows.replace(ROW, "") !== "") throw new Error("it has a damaged line");
  return { index: Number(index), term: Number(term), rows };
}

export class RemainderFile {
  readonly #file: string;
  readonly #lessor: Pick<Lessor, "has" | "remainders">;
  readonly #logger: Logger;
  #saving: Promise<void> = Promise.resolve();

  constructor(file: string, lessor: Pick<Lessor, "has" | "remainders">, logger: Logger) {
    this.#file = file;
    this.#lessor = lessor;
    this.#logger = logger;
  }

  /** Resolves when no save is running. Never rejects. */
  get saved(): Promise<void> {
    return this.#saving;
  }

  /** Must be called before the entries after the snapshot are applied. */
  load(snapshotIndex: number): void {
    let saved: ReturnType<typeof readChecked>;
    try {
      saved = readChecked(this.#file);
    } catch (error) {
      this.#logger.warn("ignoring the saved remaining TTLs of leases; they start again with their full TTL", {
        path: this.#file,
        error,
      });
    }
    if (saved?.index !== snapshotIndex) return;

    const { remainders } = this.#lessor;
    remainders.beginTerm(saved.term);
    for (const [, idText = "", seconds, term] of saved.rows.matchAll(ROW)) {
      const id = BigInt(idText);
      if (this.#lessor.has(id)) remainders.set(id, { seconds: Number(seconds), term: Number(term) });
    }
  }

  /** Must be called when exactly the entries up to the snapshot's index are applied. */
  save(snapshotIndex: number): void {
    const { remainders } = this.#lessor;
    if (remainders.size === 0) return;

    const head = `index ${snapshotIndex} term ${remainders.term}\n`;
    let rows = "";
    for (const [id, { seconds, term }] of remainders.entries()) rows += `${id} ${seconds} ${term}\n`;
    const text = `${head}crc32c ${checksumOf(head, rows)}\n${rows}`;
    this.#saving = this.#saving
      .then(() => this.#write(text))
      .catch((error: unknown) =>
        this.#logger.warn("failed to save the remaining TTLs of leases", { path: this.#file, error }),
      );
  }

  async #write(text: string): Promise<void> {
    // A start removes what a crash has left under such a name.
    const temporary = path.join(path.dirname(this.#file), "tmp-remainders");
    await fs.promises.writeFile(temporary, text, { mode: 0o600, flush: true });
    await publish(temporary, this.#file);
  }
}

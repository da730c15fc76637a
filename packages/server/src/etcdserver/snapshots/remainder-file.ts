/**
 * Keeps the remaining TTLs of leases (lease/remainders.ts) as they were at the member's last raft snapshot. A start
 * gets the later ones from the log. A file of another snapshot is ignored, because it may lack a renewal.
 */
import fs from "node:fs";
import path from "node:path";
import { publish } from "@etcd-ts/formats/publish";
import type { Lessor } from "../../lease/index.ts";
import type { Logger } from "../../lib/log.ts";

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
    const text = fs.existsSync(this.#file) ? fs.readFileSync(this.#file, "latin1") : "";
    const head = /^index (\d+) term (\d+)\n/.exec(text);
    if (!head || Number(head[1]) !== snapshotIndex) return;

    const { remainders } = this.#lessor;
    remainders.beginTerm(Number(head[2]));
    for (const [, idText = "", seconds, term] of text.matchAll(/^(-?\d+) (\d+) (\d+)\n/gm)) {
      const id = BigInt(idText);
      if (this.#lessor.has(id)) remainders.set(id, { seconds: Number(seconds), term: Number(term) });
    }
  }

  /** Must be called when exactly the entries up to the snapshot's index are applied. */
  save(snapshotIndex: number): void {
    const { remainders } = this.#lessor;
    if (remainders.size === 0) return;

    let text = `index ${snapshotIndex} term ${remainders.term}\n`;
    for (const [id, { seconds, term }] of remainders.entries()) text += `${id} ${seconds} ${term}\n`;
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

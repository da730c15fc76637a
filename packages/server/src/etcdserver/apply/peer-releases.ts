/**
 * Knows which other members run etcd, and which release. Each connection between members tells that, so the sender of an
 * entry is always known. A file keeps the knowledge for the entries that a restart applies again.
 */
import fs from "node:fs";
import path from "node:path";
import { publish } from "@etcd-ts/formats/publish";
import { hexId } from "../../lib/bytes.ts";
import type { Logger } from "../../lib/log.ts";
import { orAborted } from "../../lib/wait.ts";
import type { Backend } from "../../storage/index.ts";
import type { PeerRelease } from "../transport.ts";

export type Releases = ReadonlyMap<bigint, PeerRelease>;

/** A line for each member of etcd, with its ID and its version. */
function parse(text: string): Releases {
  const lines = [...text.matchAll(/^([0-9a-f]{1,16}) (\S+)$/gm)];
  return new Map(lines.map(([, id, version = ""]) => [BigInt(`0x${id}`), { version, isEtcd: true }]));
}

export class PeerReleases {
  /** The members of etcd when this member last ran. */
  readonly atStart: Releases;
  readonly #file: string;
  readonly #logger: Logger;
  readonly #current: Map<bigint, PeerRelease>;
  #storedText: string;
  #changed = Promise.withResolvers<void>();

  constructor(file: string, logger: Logger) {
    this.#logger = logger;
    this.#file = file;
    this.#storedText = fs.existsSync(file) ? fs.readFileSync(file, "latin1") : "";
    this.atStart = parse(this.#storedText);
    this.#current = new Map(this.atStart);
  }

  /** Returns what was last heard of these members. One that is down applies the entries when it returns. */
  of(ids: readonly bigint[]): Releases {
    return new Map([...this.#current].filter(([id]) => ids.includes(id)));
  }

  heard(id: bigint, release: PeerRelease): void {
    const known = this.#current.get(id);
    if (known?.version === release.version && (release.isPresumed || known.isEtcd === release.isEtcd)) return;
    this.#current.set(id, release);
    this.changed();
  }

  /** Must be called when the members have changed. */
  changed(): void {
    this.#changed.resolve();
    this.#changed = Promise.withResolvers<void>();
  }

  untilChanged(stop: AbortSignal): Promise<void> {
    return orAborted(this.#changed.promise, stop);
  }

  /** Keeps the file current. Must not begin before the entries from before the start are applied. */
  async store(
    otherMembers: () => readonly bigint[],
    backend: Pick<Backend, "flush">,
    stop: AbortSignal,
  ): Promise<void> {
    for (;;) {
      const { promise: changed } = this.#changed;
      const ids = otherMembers();
      for (const id of this.#current.keys()) if (!ids.includes(id)) this.#current.delete(id);
      const lines = [...this.#current].flatMap(([id, { isEtcd, version }]) =>
        isEtcd ? `${hexId(id)} ${version}\n` : [],
      );
      const text = lines.sort().join("");
      if (text !== this.#storedText) {
        // No restart may judge entries by releases that came after them.
        await backend.flush();
        await this.#write(text).catch((error: unknown) =>
          this.#logger.warn("failed to save the releases of the other members", { path: this.#file, error }),
        );
      }
      await orAborted(changed, stop);
    }
  }

  async #write(text: string): Promise<void> {
    const dir = path.dirname(this.#file);
    // A start removes what a crash has left under such a name.
    const temporary = path.join(dir, "tmp-releases");
    await fs.promises.writeFile(temporary, text, { mode: 0o600, flush: true });
    await publish(temporary, this.#file);
    this.#storedText = text;
  }
}

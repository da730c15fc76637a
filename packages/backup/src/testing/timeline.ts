// A repository that consists of names and descriptions alone, for tests of the catalog and of retention.
import { createHash } from "node:crypto";
import type { Base } from "../catalog.ts";
import { baseName, segmentName } from "../names.ts";
import type { Repository } from "../repository.ts";
import { type Refusal, UnreadableObjectError } from "../store/object-store.ts";

const SNAPSHOT = Uint8Array.of(0);

export class Timeline {
  readonly objects = new Map<string, object | undefined>();
  /** The objects that the store does not hand out. */
  readonly refusals = new Map<string, Refusal>();
  #chain = 0;
  #chainReason = "";
  #frame = 0;
  #sinceMs = 0;
  revision = 0;
  nowMs: number;

  constructor(startMs: number) {
    this.nowMs = startMs;
    this.beginChain("the first backup");
  }

  beginChain(reason: string): this {
    [this.#chain, this.#chainReason, this.#frame] = [this.#chain + 1, reason, 0];
    return this.skip(1).base();
  }

  /** Stores one revision, and the time since the last. */
  pass(ms: number): this {
    this.nowMs += ms;
    const frames = { chain: this.#chain, firstFrame: ++this.#frame, lastFrame: this.#frame };
    const revisions = { afterRevision: this.revision, lastRevision: ++this.revision };
    this.objects.set(segmentName({ ...frames, ...revisions, sinceMs: this.#sinceMs, untilMs: this.nowMs }), undefined);
    return this;
  }

  /** Begins a period, as after an outage or a step of the clock. */
  skip(ms: number): this {
    this.#sinceMs = this.nowMs + ms;
    return this.pass(ms);
  }

  base(reason = "scheduled", isExtra?: boolean): this {
    const [chain, timeMs, { revision }] = [this.#chain, this.nowMs, this];
    const stem = `${baseName(chain, timeMs).replace("Z", "")}${this.#frame}Z`;
    const snapshot = { name: `${stem}.db.gz`, bytes: 1, sha256: createHash("sha256").update(SNAPSHOT).digest("hex") };
    const moment = { earliestRevision: revision, revision, timeMs, frame: this.#frame + 1 };
    const facts = { clusterId: "1", auth: "", reason, isExtra, chainReason: this.#chainReason };
    const base: Base = { name: `${stem}.json`, snapshot, chain, ...moment, ...facts };
    this.objects.set(snapshot.name, undefined).set(base.name, base);
    return this.pass(1);
  }

  /** Passes the time with a base after each day. */
  days(count: number): this {
    for (let day = 0; day < count; day++) this.pass(86_400_000 - 1).base();
    return this;
  }

  get repository(): Repository {
    const { objects } = this;
    const readable = (name: string): string => {
      const refusal = this.refusals.get(name);
      if (refusal) throw new UnreadableObjectError(`cannot read ${name}`, refusal);
      return name;
    };
    const store = {
      read: async (name: string) => readable(name) && [SNAPSHOT],
      list: async (folder = "") =>
        [...objects.keys()].flatMap((name) => (name.startsWith(folder) ? { name, bytes: 1 } : [])),
      write: async (name: string) => void objects.set(name, undefined),
      remove: async (names: string[]) => {
        for (const name of names) objects.delete(name);
      },
    };
    const readJson = async (name: string) => objects.get(readable(name));
    return {
      location: "repository",
      store,
      readJson,
      readJsonIfIntact: readJson,
      pathOf: String,
    } as unknown as Repository;
  }
}

import type { Client } from "@etcd-ts/client";
import type { StateSource } from "@etcd-ts/sources";

export interface Caller {
  readonly client: Pick<Client, "call">;
  /** For each request. */
  readonly timeoutMs: number;
}

/** The cluster that is compared and changed. */
export interface Connection extends Caller {
  /** Reads a range whole or not at all. */
  readonly keys: StateSource;
  /** @throws to refuse a write of this key, before any write is made */
  requireWritable?(key: Uint8Array): void;
}

/** Receives what happens while a plan is made or carried out. */
export interface Listener {
  /** Called with each line that the user should read. */
  readonly report: (line: string) => void;
  readonly onProgress?: ((text: string) => void) | undefined;
}

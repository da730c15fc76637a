// The checks before a cluster's restore read one snapshot in several calls, so a resident process unpacks it only once.
import { versionOf } from "@etcd-ts/server/storage";
import type { Content } from "./unpack.ts";

export class KeptInput implements Disposable {
  #kept: { readonly version: string; readonly content: Content; readonly files: Disposable } | undefined;

  /** Returns undefined unless it has the content of this file as it is now. */
  contentOf(file: string): Content | undefined {
    return this.#kept?.version === versionOf(file) ? this.#kept.content : undefined;
  }

  /** @param files removes the temporary files of the content */
  keep(file: string, content: Content, files: Disposable): void {
    this[Symbol.dispose]();
    this.#kept = { version: versionOf(file), content, files };
  }

  [Symbol.dispose](): void {
    this.#kept?.files[Symbol.dispose]();
    this.#kept = undefined;
  }
}

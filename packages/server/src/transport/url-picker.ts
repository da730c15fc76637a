/** Rotates between the URLs of a peer. */
export class UrlPicker {
  readonly urls: readonly string[];
  #picked = 0;

  constructor(urls: readonly string[]) {
    this.urls = urls;
  }

  pick(): string {
    return this.urls[this.#picked] ?? "http://invalid.invalid";
  }

  /** Moves on to the next URL, unless `url` is no longer the current one. */
  unreachable(url: string): void {
    if (url === this.pick() && this.urls.length > 0) this.#picked = (this.#picked + 1) % this.urls.length;
  }
}

/** Rotates between the URLs of a peer. */
export class UrlPicker {
  #urls: readonly string[];
  #picked = 0;

  constructor(urls: readonly string[]) {
    this.#urls = urls;
  }

  get all(): readonly string[] {
    return this.#urls;
  }

  update(urls: readonly string[]): void {
    this.#urls = urls;
    this.#picked = 0;
  }

  pick(): string {
    return this.#urls[this.#picked] ?? "http://invalid.invalid";
  }

  /** Moves on to the next URL, unless `url` is no longer the current one. */
  unreachable(url: string): void {
    if (url === this.pick() && this.#urls.length > 0) this.#picked = (this.#picked + 1) % this.#urls.length;
  }
}

/** Counts round trips. The relay holds the member's bytes until the link is quiet, which means that the client waits. */
import { once } from "node:events";
import net from "node:net";

/** A process that pauses for longer than this adds one to the count. Nothing makes the count too low. */
const QUIET_MS = 15;

export class CountingRelay implements Disposable {
  readonly #server = net.createServer({ noDelay: true });
  readonly #held: (() => void)[] = [];
  readonly #timer = setTimeout(() => this.#release(), QUIET_MS);
  #hasRequest = false;
  roundTrips = 0;

  static async to(endpoint: string): Promise<CountingRelay> {
    const relay = new CountingRelay();
    relay.#server.on("connection", (near) => relay.#forward(near, Number(endpoint.split(":")[1])));
    await once(relay.#server.listen(0, "127.0.0.1"), "listening");
    return relay;
  }

  get endpoint(): string {
    return `127.0.0.1:${(this.#server.address() as net.AddressInfo).port}`;
  }

  #forward(near: net.Socket, port: number): void {
    const far = net.connect({ host: "127.0.0.1", port, noDelay: true });
    const hold = (deliver: () => void): void => {
      this.#held.push(deliver);
      this.#timer.refresh();
    };
    near.on("data", (bytes) => {
      this.#hasRequest = true;
      this.#timer.refresh();
      far.write(bytes);
    });
    far.on("data", (bytes) => hold(() => near.write(bytes)));
    near.on("error", () => {}).on("close", () => far.destroy());
    far.on("error", () => {}).on("close", () => hold(() => near.end()));
  }

  #release(): void {
    if (this.#held.length === 0) return;
    if (this.#hasRequest) this.roundTrips++;
    this.#hasRequest = false;
    for (const deliver of this.#held.splice(0)) deliver();
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#timer);
    this.#server.close();
  }
}

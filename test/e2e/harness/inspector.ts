/** Talks to the inspector of a running Node process. */
import { WebSocket } from "ws";
import { type Member, until } from "./processes.ts";

/** Environment that makes a process open its inspector on a free port. */
export const inspectable = { NODE_OPTIONS: `${process.env["NODE_OPTIONS"] ?? ""} --inspect=127.0.0.1:0` };

const closedError = () => new Error("the connection to the inspector is closed");

export class Inspector implements Disposable {
  readonly #socket: WebSocket;
  readonly #pending = new Map<number, PromiseWithResolvers<unknown>>();
  #lastId = 0;

  private constructor(socket: WebSocket) {
    this.#socket = socket;
    socket.on("message", (text: Buffer) => {
      const { id, result } = JSON.parse(text.toString());
      this.#pending.get(id)?.resolve(result);
      this.#pending.delete(id);
    });
    socket.on("close", () => {
      for (const answer of this.#pending.values()) answer.reject(closedError());
      this.#pending.clear();
    });
  }

  /** The member must have been started with {@link inspectable}. */
  static async open(member: Member): Promise<Inspector> {
    const url = await until("the inspector listens", () => /ws:\/\/127\.0\.0\.1:\S+/.exec(member.log)?.[0]);
    const socket = new WebSocket(url);
    const isOpen = Promise.withResolvers<void>();
    socket.once("open", () => isOpen.resolve());
    socket.once("error", (error) => isOpen.reject(error));
    await isOpen.promise;
    return new Inspector(socket);
  }

  #request<T>(method: string, params: object = {}): Promise<T> {
    if (this.#socket.readyState !== WebSocket.OPEN) return Promise.reject(closedError());
    const id = ++this.#lastId;
    const answer = Promise.withResolvers<unknown>();
    this.#pending.set(id, answer);
    this.#socket.send(JSON.stringify({ id, method, params }));
    return answer.promise as Promise<T>;
  }

  /** Collects the garbage and returns the memory that is still in use: objects and buffers, in megabytes. */
  async liveMegabytes(): Promise<number> {
    await this.#request("HeapProfiler.collectGarbage");
    const expression =
      "{ const { heapUsed, external, arrayBuffers } = process.memoryUsage(); heapUsed + Math.max(external, arrayBuffers) }";
    const { result } = await this.#request<{ result: { value: number } }>("Runtime.evaluate", { expression });
    return result.value / 2 ** 20;
  }

  [Symbol.dispose](): void {
    this.#socket.terminate();
  }
}

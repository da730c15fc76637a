/** Requests a page from an endpoint, by the same route and with the same trust as its gRPC calls. */
import { get, type IncomingMessage } from "node:http";
import { timerMs } from "../timers/index.ts";
import { clientTlsOf, type TlsOptions } from "./client-tls.ts";
import { dial } from "./dial.ts";
import type { Endpoint } from "./endpoint.ts";

/** Resolves when the headers have arrived. `timeoutMs` limits the dial, and each wait for data. */
export async function httpGet(
  endpoint: Endpoint,
  path: string,
  {
    tls,
    timeoutMs,
    signal,
    headers,
    isDirect,
  }: {
    readonly tls: TlsOptions | undefined;
    readonly timeoutMs: number;
    readonly signal?: AbortSignal;
    readonly headers?: Readonly<Record<string, string>>;
    readonly isDirect?: boolean;
  },
): Promise<IncomingMessage> {
  const socket = await dial(endpoint, {
    tls: endpoint.isTls ? clientTlsOf(tls) : undefined,
    signal: AbortSignal.timeout(timerMs(timeoutMs)),
    isDirect,
  });
  socket.setTimeout(timerMs(timeoutMs), () => socket.destroy(new Error("timeout")));
  return new Promise((resolve, reject) => {
    const options = { path, headers: { Host: endpoint.authority, ...headers }, createConnection: () => socket, signal };
    get(options, resolve).on("error", reject);
  });
}

/// <reference lib="esnext.disposable" preserve="true" />
import fs from "node:fs";
import path from "node:path";
import { reservePorts } from "./ports.ts";
import { disconnect, ServerProcess } from "./process.ts";

export interface EtcdOptions {
  /** Name of the member. Default: `default`. */
  readonly name?: string | undefined;
  /** Folder of the data. Default: `NAME.etcd` in the working directory. */
  readonly dataDir?: string | undefined;
  /** URL for clients; port 0 selects a free port. Default: `http://127.0.0.1:2379`, with `https` if `tls` is set. */
  readonly clientUrl?: string | undefined;
  /** URL for other members; port 0 selects a free port. Default: a free port of 127.0.0.1. */
  readonly peerUrl?: string | undefined;
  /** PEM files for `https` clients. With a CA, each client needs a certificate signed by that CA. */
  readonly tls?:
    | { readonly certFile: string; readonly keyFile: string; readonly caFile?: string | undefined }
    | undefined;
  /** Further flags of `etcd` without their dashes, such as `{ "quota-backend-bytes": 1e9 }`. */
  readonly flags?: Readonly<Record<string, string | number | boolean>> | undefined;
}

/** A running server. */
export interface Etcd extends AsyncDisposable {
  /** URL for clients, with its real port. */
  readonly endpoint: string;
  readonly pid: number;
  /** Resolves when the server has ended, for whatever reason. */
  readonly exited: Promise<void>;
  /** Stops the server. Its data stays. */
  close(): Promise<void>;
}

/**
 * Starts a server as a child process, and resolves when it serves clients. It stops when this process ends. Its log is
 * in `DATA_DIR.log`, unless `flags` sets `log-outputs`.
 */
export async function startEtcd(options: EtcdOptions = {}): Promise<Etcd> {
  const { name = "default", dataDir = `${name}.etcd`, tls, flags } = options;
  const { clientUrl = `${tls ? "https" : "http"}://127.0.0.1:2379`, peerUrl = "http://127.0.0.1:0" } = options;
  fs.mkdirSync(path.dirname(path.resolve(dataDir)), { recursive: true });
  const ports = await reservePorts(2);
  try {
    const [endpoint, peer] = [clientUrl, peerUrl].map((url, i) => url.replace(/:0$/, `:${ports.numbers[i]}`)) as [
      string,
      string,
    ];
    const server = new ServerProcess({
      name,
      "data-dir": dataDir,
      "listen-client-urls": endpoint,
      "advertise-client-urls": endpoint,
      "listen-peer-urls": peer,
      "initial-advertise-peer-urls": peer,
      "initial-cluster": `${name}=${peer}`,
      "log-outputs": `${dataDir}.log`,
      ...(tls && { "cert-file": tls.certFile, "key-file": tls.keyFile }),
      ...(tls?.caFile !== undefined && { "trusted-ca-file": tls.caFile, "client-cert-auth": true }),
      ...flags,
    });
    await server.ready;
    const close = () => disconnect(server.child);
    return { endpoint, pid: server.child.pid as number, exited: server.exited, close, [Symbol.asyncDispose]: close };
  } finally {
    ports.release();
  }
}

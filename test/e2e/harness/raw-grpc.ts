/** Makes gRPC calls over node:http2, for tests that send or omit what a client library would not. */
import { once } from "node:events";
import http2 from "node:http2";

export interface RawAnswer {
  readonly status: number;
  readonly message: string;
  readonly messages: readonly Buffer[];
}

export function framed(message: Uint8Array): Buffer {
  const prefix = Buffer.alloc(5);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}

/** Returns the complete messages in `bytes`; ignores an incomplete one at the end. */
export function unframed(bytes: Buffer): Buffer[] {
  const messages: Buffer[] = [];
  let at = 0;
  while (bytes.length - at >= 5) {
    const end = at + 5 + bytes.readUInt32BE(at + 1);
    if (end > bytes.length) break;
    messages.push(bytes.subarray(at + 5, end));
    at = end;
  }
  return messages;
}

export async function connect(url: string, options: http2.SecureClientSessionOptions = {}) {
  const session = http2.connect(url, options);
  session.on("error", () => {});
  await once(session, "connect");
  return session;
}

/** Sends one request message; returns all responses and the status. */
export async function call(
  session: http2.ClientHttp2Session,
  path: string,
  message: Uint8Array,
  headers: Readonly<Record<string, string>> = {},
): Promise<RawAnswer> {
  const stream = session.request({
    ":method": "POST",
    ":path": path,
    "content-type": "application/grpc",
    te: "trailers",
    ...headers,
  });
  const pieces: Buffer[] = [];
  let last: http2.IncomingHttpHeaders = {};
  stream.on("response", (head) => {
    last = head;
  });
  stream.on("trailers", (trailers) => {
    last = trailers;
  });
  stream.on("data", (piece: Buffer) => pieces.push(piece));
  stream.end(framed(message));
  await once(stream, "close");
  return {
    status: Number(last["grpc-status"] ?? -1),
    message: decodeURIComponent(String(last["grpc-message"] ?? "")),
    messages: unframed(Buffer.concat(pieces)),
  };
}

/** Begins to download a snapshot, and reads no more after its first bytes. */
export async function stalledDownload(url: string): Promise<Disposable> {
  const session = await connect(url);
  const stream = session.request({
    ":method": "POST",
    ":path": "/etcdserverpb.Maintenance/Snapshot",
    "content-type": "application/grpc",
  });
  stream.on("error", () => {}).end(framed(Buffer.alloc(0)));
  await once(stream, "readable");
  return { [Symbol.dispose]: () => session.destroy() };
}

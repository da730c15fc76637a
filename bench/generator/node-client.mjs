// gRPC calls over Node's own HTTP/2 client, for large requests: they need the flow control that connection.mjs leaves out.
// @ts-check
import { once } from "node:events";
import fs from "node:fs";
import http2 from "node:http2";
import { framed } from "./connection.mjs";

/** @typedef {{ host: string, port: number, tls: { certFile: string, keyFile: string } }} Endpoint */
/** @typedef {{ session: http2.ClientHttp2Session }} Client */

const PREFIX_BYTES = 5;

/** @type {(client: Client, path: string) => http2.ClientHttp2Stream} */
export const open = ({ session }, path) =>
  session.request({ ":method": "POST", ":path": path, "content-type": "application/grpc", te: "trailers" });

/** @type {(client: Client, path: string, request: Buffer) => Promise<Buffer>} */
export async function call(client, path, request) {
  const stream = open(client, path).end(framed(request));
  const [[headers], pieces] = await Promise.all([once(stream, "response"), stream.toArray()]);
  if (pieces.length === 0) throw new Error(`${path} has failed: ${headers["grpc-message"]}`);
  return Buffer.concat(pieces).subarray(PREFIX_BYTES);
}

/** @type {(endpoint: Endpoint) => { cert: Buffer, ca: Buffer, key: Buffer }} */
export function credentialsOf({ tls }) {
  const cert = fs.readFileSync(tls.certFile);
  return { cert, ca: cert, key: fs.readFileSync(tls.keyFile) };
}

/** @type {(endpoint: Endpoint) => string} */
export const urlOf = ({ host, port }) => `https://${host}:${port}`;

/** @type {(endpoint: Endpoint) => Client} */
export const connect = (endpoint) => ({ session: http2.connect(urlOf(endpoint), credentialsOf(endpoint)) });

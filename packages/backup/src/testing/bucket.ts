// One S3 bucket in memory, on loopback, whose requests a test can refuse or leave unanswered. Signatures are not checked.
import { createHash } from "node:crypto";
import { once } from "node:events";
import http from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";

export type Action = "begin" | "part" | "complete" | "abort" | "list" | "get" | "head" | "put" | "delete";

export interface BucketRequest {
  readonly action: Action;
  readonly key: string;
  readonly query: URLSearchParams;
  readonly headers: http.IncomingHttpHeaders;
  readonly body: Buffer;
}

interface Answer {
  readonly status?: number;
  readonly headers?: http.OutgoingHttpHeaders;
  readonly body?: string | Buffer;
}

/** A `lost` request is carried out, and its connection is then closed. `stalled` and `broken` answers stop halfway. */
export type Fault = Answer | "silent" | "lost" | "stalled" | "broken";

const OF_UPLOAD: Readonly<Record<string, Action>> = { PUT: "part", POST: "complete", DELETE: "abort" };

const md5 = (bytes: Buffer, encoding: "hex" | "base64" = "hex"): string =>
  createHash("md5").update(bytes).digest(encoding);
const valuesOf = (xml: Buffer, tag: string): string[] =>
  [...String(xml).matchAll(new RegExp(`<${tag}>(.*?)<`, "g"))].map((match) => match[1] ?? "");

const metadataIn = (headers: http.IncomingHttpHeaders): http.IncomingHttpHeaders =>
  Object.fromEntries(Object.entries(headers).filter(([name]) => name.startsWith("x-amz-meta-")));

export const refusal = (status: number, code: string, message = "Refused"): Answer => ({
  status,
  body: `<Error><Code>${code}</Code><Message>${message}</Message></Error>`,
});

function actionOf(method: string, key: string, query: URLSearchParams): Action {
  if (query.has("uploadId")) return OF_UPLOAD[method] ?? "list";
  if (method === "POST") return query.has("uploads") ? "begin" : "delete";
  return key === "" ? "list" : (method.toLowerCase() as Action);
}

export class FakeBucket implements Disposable {
  /** A listing dates them a day apart, in this order. */
  readonly objects = new Map<string, Buffer>();
  readonly uploads = new Map<
    string,
    { readonly metadata: http.IncomingHttpHeaders; readonly parts: Map<string, Buffer> }
  >();
  readonly requests: BucketRequest[] = [];
  fault: (request: BucketRequest) => Fault | false | undefined = () => undefined;
  /** What a completed upload reports. The bucket keeps no earlier versions. */
  versionId: string | undefined;
  readonly #metadata = new Map<string, http.IncomingHttpHeaders>();
  readonly #server = http.createServer((request, response) => {
    this.#handle(request, response).catch(() => response.destroy());
  });

  static async start(): Promise<FakeBucket> {
    const bucket = new FakeBucket();
    await once(bucket.#server.listen(0, "127.0.0.1"), "listening");
    return bucket;
  }

  get endpoint(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  get env(): Record<string, string> {
    return {
      AWS_ENDPOINT_URL: this.endpoint,
      AWS_ACCESS_KEY_ID: "test",
      AWS_SECRET_ACCESS_KEY: "test",
      AWS_EC2_METADATA_DISABLED: "true",
    };
  }

  get actions(): Action[] {
    return this.requests.map(({ action }) => action);
  }

  async #handle(incoming: http.IncomingMessage, response: http.ServerResponse): Promise<void> {
    const { pathname, searchParams: query } = new URL(incoming.url ?? "", this.endpoint);
    const key = decodeURIComponent(pathname).split("/").slice(2).join("/");
    const action = actionOf(incoming.method ?? "", key, query);
    const request = { action, key, query, headers: incoming.headers, body: await buffer(incoming) };
    this.requests.push(request);

    const fault = this.fault(request);
    if (fault === "silent") return;
    const { status = 200, headers, body = "" } = typeof fault === "object" ? fault : this.#serve(request);
    response.writeHead(status, headers);
    if (fault === "lost") response.destroy();
    else if (typeof fault !== "string") response.end(body);
    else response.write(Buffer.from(body).subarray(0, body.length / 2), () => fault === "broken" && response.destroy());
  }

  #serve(request: BucketRequest): Answer {
    const { action, key, query, headers, body } = request;
    if (body.length > 0 && headers["content-md5"] !== md5(body, "base64")) return refusal(400, "BadDigest");
    if (query.has("uploadId")) return this.#serveUpload(request);
    switch (action) {
      case "begin":
        this.uploads.set(`${this.requests.length}`, { metadata: metadataIn(headers), parts: new Map() });
        return { body: `<Result><UploadId>${this.requests.length}</UploadId></Result>` };
      case "list":
        return this.#list(query);
      case "put":
        if (headers["if-none-match"] && this.objects.has(key)) return refusal(412, "PreconditionFailed");
        this.objects.set(key, body);
        return { headers: { etag: md5(body) } };
      case "delete":
        for (const name of key ? [key] : valuesOf(body, "Key")) this.objects.delete(name);
        return { body: "<Result></Result>" };
      default: {
        const found = this.objects.get(key);
        if (!found) return refusal(404, "NoSuchKey");
        const from = Number(/\d+/.exec(headers.range ?? "") ?? 0);
        const range = from > 0 && { "content-range": `bytes ${from}-${found.length - 1}/${found.length}` };
        return {
          headers: { etag: md5(found), ...this.#metadata.get(key), ...range },
          body: found.subarray(from),
        };
      }
    }
  }

  /** Returns pages of two objects. */
  #list(query: URLSearchParams): Answer {
    const rows = [...this.objects].flatMap(([key, { length }], day) => {
      if (!key.startsWith(query.get("prefix") ?? "")) return [];
      const time = new Date(Date.UTC(2026, 0, day + 1)).toISOString();
      return `<Contents><Key>${key}</Key><Size>${length}</Size><LastModified>${time}</LastModified></Contents>`;
    });
    const from = Number(query.get("continuation-token"));
    const next = from + 2 < rows.length ? `<NextContinuationToken>${from + 2}</NextContinuationToken>` : "";
    return {
      body: `<Result>${next}${rows
        .sort()
        .slice(from, from + 2)
        .join("")}</Result>`,
    };
  }

  #serveUpload({ action, key, query, headers, body }: BucketRequest): Answer {
    const id = query.get("uploadId") ?? "";
    const upload = this.uploads.get(id);
    if (headers["if-none-match"] && this.objects.has(key)) return refusal(412, "PreconditionFailed");
    if (!upload) return refusal(404, "NoSuchUpload");
    if (action === "part") {
      if (query.get("partNumber") === "0") return refusal(400, "InvalidArgument");
      upload.parts.set(query.get("partNumber") ?? "", body);
      return { headers: { etag: md5(body) } };
    }
    if (action === "complete") {
      const parts = valuesOf(body, "PartNumber").flatMap((number) => upload.parts.get(number) ?? []);
      if (parts.map((part) => md5(part)).join() !== valuesOf(body, "ETag").join()) return refusal(400, "InvalidPart");
      this.objects.set(key, Buffer.concat(parts));
      this.#metadata.set(key, upload.metadata);
    }
    this.uploads.delete(id);
    const version = this.versionId && { "x-amz-version-id": this.versionId };
    return { headers: { ...version }, body: "<Result><ETag>1</ETag></Result>" };
  }

  [Symbol.dispose](): void {
    this.#server.close().closeAllConnections();
  }
}

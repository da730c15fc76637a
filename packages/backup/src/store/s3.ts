// A repository in an S3 bucket. The library signs the requests, and repeats those that fail for a passing reason.
import * as s3 from "@aws-sdk/client-s3";
import { type Content, type ObjectStore, RepositoryError, type StoredObject } from "./object-store.ts";

/** Size of the first parts of an upload. It grows, because S3 takes at most 10,000 parts. */
const PART_BYTES = 8 * 2 ** 20;
const PARTS_PER_DOUBLING = 1000;
const REMOVED_PER_REQUEST_MAX = 1000;
const ATTEMPTS_MAX = 5;
const CONNECT_TIMEOUT_MS = 5_000;
const SILENCE_TIMEOUT_MS = 60_000;

const NO_CREDENTIALS = "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE";

const statusOf = (error: unknown): number | undefined => (error as s3.S3ServiceException).$metadata?.httpStatusCode;

export class S3Store implements ObjectStore {
  readonly #client: s3.S3Client;
  readonly #bucket: string;
  /** Empty, or ending in `/`. */
  readonly #prefix: string;

  /** @param location `s3://BUCKET/PREFIX` */
  constructor(location: string, givenEndpoint: string) {
    const [bucket = "", ...parts] = location.substring("s3://".length).split("/");
    if (bucket === "") throw new RepositoryError(`${location} names no bucket: write s3://BUCKET/FOLDER`);
    this.#bucket = bucket;
    this.#prefix = parts.flatMap((part) => (part === "" ? [] : `${part}/`)).join("");
    const { env } = process;
    // The library would look for an instance role whenever credentials are missing, and wait for that outside of EC2.
    env["AWS_EC2_METADATA_DISABLED"] ??= "true";
    env["AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED"] ??= "true";
    const endpoint = givenEndpoint || env["AWS_ENDPOINT_URL_S3"] || env["AWS_ENDPOINT_URL"];
    if (endpoint && !/^https?:\/\/./i.test(endpoint)) {
      throw new RepositoryError(`the S3 endpoint ${endpoint} must start with http:// or https://`);
    }
    this.#client = new s3.S3Client({
      region: env["AWS_REGION"] || env["AWS_DEFAULT_REGION"] || "us-east-1",
      followRegionRedirects: true,
      ...(endpoint ? { endpoint, forcePathStyle: true } : {}),
      maxAttempts: ATTEMPTS_MAX,
      // Objects have their own checksums, and many other services refuse Amazon's.
      requestChecksumCalculation: "WHEN_REQUIRED",
      responseChecksumValidation: "WHEN_REQUIRED",
      requestHandler: { connectionTimeout: CONNECT_TIMEOUT_MS, socketTimeout: SILENCE_TIMEOUT_MS },
    });
  }

  #place(name: string): { Bucket: string; Key: string } {
    return { Bucket: this.#bucket, Key: this.#prefix + name };
  }

  list(folder = ""): Promise<StoredObject[]> {
    return this.#attempt("list", folder, async () => {
      const found: StoredObject[] = [];
      const request = { Bucket: this.#bucket, Prefix: this.#prefix + folder };
      for await (const { Contents = [] } of s3.paginateListObjectsV2({ client: this.#client }, request)) {
        for (const { Key = "/", Size = 0 } of Contents) {
          if (!Key.endsWith("/")) found.push({ name: Key.substring(this.#prefix.length), bytes: Size });
        }
      }
      return found;
    });
  }

  async read(name: string): Promise<AsyncIterable<Uint8Array> | undefined> {
    try {
      return this.#resuming(name, await this.#get(name, 0));
    } catch (error) {
      if ((error as Error).name === "NoSuchKey") return undefined;
      throw this.#failure("read", name, error);
    }
  }

  async #get(name: string, offset: number): Promise<AsyncIterable<Uint8Array>> {
    const request = { ...this.#place(name), ...(offset > 0 && { Range: `bytes=${offset}-` }) };
    return (await this.#client.send(new s3.GetObjectCommand(request))).Body as AsyncIterable<Uint8Array>;
  }

  /** Continues a download whose connection breaks, which the library does not do. */
  async *#resuming(name: string, first: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for (let attempt = 1, offset = 0; ; attempt++) {
      try {
        for await (const piece of attempt === 1 ? first : await this.#get(name, offset)) {
          offset += piece.length;
          yield piece;
        }
        return;
      } catch (error) {
        if (attempt === ATTEMPTS_MAX) throw this.#failure("read", name, error);
      }
    }
  }

  async write(name: string, content: Content): Promise<void> {
    if (!(content instanceof Uint8Array)) return this.#writeInParts(name, content);
    const request = { ...this.#place(name), Body: content };
    await this.#attempt("write", name, () => this.#client.send(new s3.PutObjectCommand(request)));
  }

  async #writeInParts(name: string, content: AsyncIterable<Uint8Array>): Promise<void> {
    const client = this.#client;
    const attempt = <T>(work: () => Promise<T>): Promise<T> => this.#attempt("write", name, work);
    const { UploadId } = await attempt(() => client.send(new s3.CreateMultipartUploadCommand(this.#place(name))));
    const upload = { ...this.#place(name), UploadId };
    try {
      const Parts: s3.CompletedPart[] = [];
      for await (const Body of partsOf(content)) {
        const PartNumber = Parts.length + 1;
        const { ETag } = await attempt(() => client.send(new s3.UploadPartCommand({ ...upload, PartNumber, Body })));
        Parts.push({ PartNumber, ETag });
      }
      await attempt(() =>
        client.send(new s3.CompleteMultipartUploadCommand({ ...upload, MultipartUpload: { Parts } })),
      );
    } catch (error) {
      // If this fails too, the next writer removes the parts.
      await client.send(new s3.AbortMultipartUploadCommand(upload)).catch(() => {});
      throw error;
    }
  }

  async create(name: string, content: Uint8Array): Promise<boolean> {
    try {
      await this.#client.send(new s3.PutObjectCommand({ ...this.#place(name), Body: content, IfNoneMatch: "*" }));
      return true;
    } catch (error) {
      if (statusOf(error) === 412 || statusOf(error) === 409) return false;
      throw this.#failure("write", name, error);
    }
  }

  async remove(names: readonly string[]): Promise<void> {
    for (let at = 0; at < names.length; at += REMOVED_PER_REQUEST_MAX) {
      const Objects = names.slice(at, at + REMOVED_PER_REQUEST_MAX).map((name) => ({ Key: this.#prefix + name }));
      const command = new s3.DeleteObjectsCommand({ Bucket: this.#bucket, Delete: { Objects, Quiet: true } });
      const [refused] = (await this.#attempt("remove", names[at] ?? "", () => this.#client.send(command))).Errors ?? [];
      if (refused) throw new RepositoryError(`cannot remove s3://${this.#bucket}/${refused.Key}: ${refused.Message}`);
    }
  }

  removeUnfinished(): Promise<void> {
    return this.#attempt("remove the unfinished uploads of", "", async () => {
      const [Bucket, Prefix] = [this.#bucket, `${this.#prefix}chain-`];
      const { Uploads = [] } = await this.#client.send(new s3.ListMultipartUploadsCommand({ Bucket, Prefix }));
      for (const { Key, UploadId } of Uploads) {
        await this.#client.send(new s3.AbortMultipartUploadCommand({ Bucket, Key, UploadId }));
      }
    });
  }

  #attempt<T>(verb: string, name: string, work: () => Promise<T>): Promise<T> {
    return work().catch((error: unknown) => Promise.reject(this.#failure(verb, name, error)));
  }

  #failure(verb: string, name: string, error: unknown): RepositoryError {
    const { name: kind, message, code } = error as NodeJS.ErrnoException;
    const advice = statusOf(error) === 403 ? "; check the credentials and their rights" : "";
    const answer = statusOf(error) === undefined ? message || code : `${kind}: ${message.replace(/\.$/, "")}${advice}`;
    const reason = kind === "CredentialsProviderError" ? NO_CREDENTIALS : answer?.split("\n")[0];
    return new RepositoryError(`cannot ${verb} s3://${this.#bucket}/${this.#prefix}${name}: ${reason}`, {
      cause: error,
    });
  }
}

/** Cuts a stream into parts of equal size, as some services require. Each is valid until the next is requested. */
async function* partsOf(content: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let part = Buffer.allocUnsafe(PART_BYTES);
  let used = 0;
  let count = 0;
  for await (let piece of content) {
    while (piece.length > part.length - used) {
      part.set(piece.subarray(0, part.length - used), used);
      piece = piece.subarray(part.length - used);
      yield part;
      used = 0;
      if (++count % PARTS_PER_DOUBLING === 0) part = Buffer.allocUnsafe(2 * part.length);
    }
    part.set(piece, used);
    used += piece.length;
  }
  yield part.subarray(0, used);
}

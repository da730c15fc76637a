// A repository in an S3 bucket. The library signs the requests, and repeats those that fail for a passing reason.
import { setTimeout as delay } from "node:timers/promises";
import * as s3 from "@aws-sdk/client-s3";
import { type Content, type ObjectStore, RepositoryError, type StoredObject } from "./object-store.ts";
import { ATTEMPTS_MAX, openClient, type S3Place } from "./s3-client.ts";

/** Size of the first parts of an upload. It grows, because S3 takes at most 10,000 parts. */
const PART_BYTES = 8 * 2 ** 20;
const PARTS_PER_DOUBLING = 1000;
const REMOVED_PER_REQUEST_MAX = 1000;
/** Without conditional writes: how long after its write a creator looks whether another has replaced the object. */
const SETTLE_MS = 1_000;
/** How services refuse an address of the form HOST/BUCKET. */
const WANTS_VIRTUAL_HOST = /PathStyle|SecondLevelDomain|InvalidPathAccess|virtual.?host/i;

const NO_CREDENTIALS = "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE";

const statusOf = (error: unknown): number | undefined => (error as s3.S3ServiceException).$metadata?.httpStatusCode;
const isNotImplemented = (error: unknown): boolean =>
  statusOf(error) === 501 || statusOf(error) === 405 || (error as Error).name === "NotImplemented";

export class S3Store implements ObjectStore {
  readonly isMetered = true;
  readonly #settings: S3Place;
  #client: Promise<s3.S3Client> | undefined;
  /** Empty, or ending in `/`. */
  readonly #prefix: string;
  /** What the service has turned out not to implement. */
  readonly #lacks = { conditions: false, bulkRemoval: false };

  /** @param location `s3://BUCKET/PREFIX` */
  constructor(location: string, endpoint: string) {
    const [bucket = "", ...parts] = location.substring("s3://".length).split("/");
    if (bucket === "") throw new RepositoryError(`${location} names no bucket: write s3://BUCKET/FOLDER`);
    this.#settings = { bucket, endpoint, needsVirtualHost: false };
    this.#prefix = parts.flatMap((part) => (part === "" ? [] : `${part}/`)).join("");
  }

  get #bucket(): string {
    return this.#settings.bucket;
  }

  /** Repeats a refused request once with the settings read anew, because short-lived keys are renewed in their file. */
  async #send<T>(request: (client: s3.S3Client) => Promise<T>): Promise<T> {
    this.#client ??= openClient(this.#settings);
    const used = this.#client;
    try {
      return await request(await used);
    } catch (error) {
      const { name, message } = error as Error;
      const wantsHost = WANTS_VIRTUAL_HOST.test(`${name} ${message}`);
      if (!wantsHost && statusOf(error) !== 403 && !/Token|Credentials/.test(name)) throw error;
      this.#settings.needsVirtualHost ||= wantsHost;
      if (this.#client === used) this.#client = openClient(this.#settings);
      return request(await this.#client!);
    }
  }

  #place(name: string): { Bucket: string; Key: string } {
    return { Bucket: this.#bucket, Key: this.#prefix + name };
  }

  list(folder = ""): Promise<StoredObject[]> {
    return this.#attempt("list", folder, async (client) => {
      const found: StoredObject[] = [];
      const request = { Bucket: this.#bucket, Prefix: this.#prefix + folder };
      for await (const { Contents = [] } of s3.paginateListObjectsV2({ client }, request)) {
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

  #get(name: string, offset: number): Promise<s3.GetObjectCommandOutput> {
    const request = { ...this.#place(name), ...(offset > 0 && { Range: `bytes=${offset}-` }) };
    return this.#send((client) => client.send(new s3.GetObjectCommand(request)));
  }

  /** Continues a download whose connection breaks, which the library does not do. */
  async *#resuming(name: string, first: s3.GetObjectCommandOutput): AsyncGenerator<Uint8Array> {
    for (let failures = 0, offset = 0, isFirst = true; ; isFirst = false) {
      const before = offset;
      try {
        const { Body, ContentRange, ETag } = isFirst ? first : await this.#get(name, offset);
        // A service may ignore the range.
        let skip = ContentRange === undefined ? offset : 0;
        for await (const piece of Body as AsyncIterable<Uint8Array>) {
          if (ETag !== first.ETag) throw new Error("it was replaced during the download");
          const rest = piece.subarray(skip);
          skip -= piece.length - rest.length;
          offset += rest.length;
          yield rest;
        }
        return;
      } catch (error) {
        failures = offset > before ? 1 : failures + 1;
        if (failures === ATTEMPTS_MAX) throw this.#failure("read", name, error);
      }
    }
  }

  async write(name: string, content: Content): Promise<void> {
    if (!(content instanceof Uint8Array)) return this.#writeInParts(name, content);
    const request = { ...this.#place(name), Body: content };
    await this.#attempt("write", name, (client) => client.send(new s3.PutObjectCommand(request)));
  }

  async #writeInParts(name: string, content: AsyncIterable<Uint8Array>): Promise<void> {
    const attempt = <T>(work: (client: s3.S3Client) => Promise<T>): Promise<T> => this.#attempt("write", name, work);
    const place = this.#place(name);
    const { UploadId } = await attempt((client) => client.send(new s3.CreateMultipartUploadCommand(place)));
    const upload = { ...place, UploadId };
    try {
      const Parts: s3.CompletedPart[] = [];
      let bytes = 0;
      for await (const Body of partsOf(content)) {
        const part = { ...upload, PartNumber: Parts.length + 1, Body };
        const { ETag } = await attempt((client) => client.send(new s3.UploadPartCommand(part)));
        Parts.push({ PartNumber: part.PartNumber, ETag });
        bytes += Body.length;
      }
      const complete = new s3.CompleteMultipartUploadCommand({ ...upload, MultipartUpload: { Parts } });
      await attempt((client) => client.send(complete)).catch(async (error: unknown) => {
        // If only the answer was lost, the repeated request finds no upload.
        const found = await this.list(name).catch(() => []);
        if (!found.some((object) => object.name === name && object.bytes === bytes)) throw error;
      });
    } catch (error) {
      // If this fails too, the next writer removes the parts.
      await attempt((client) => client.send(new s3.AbortMultipartUploadCommand(upload))).catch(() => {});
      throw error;
    }
  }

  async create(name: string, content: Uint8Array): Promise<boolean> {
    if (!this.#lacks.conditions) {
      const request = { ...this.#place(name), Body: content, IfNoneMatch: "*" };
      try {
        await this.#send((client) => client.send(new s3.PutObjectCommand(request)));
        return true;
      } catch (error) {
        // The object may be that of an earlier attempt, whose answer was lost.
        if (statusOf(error) === 412 || statusOf(error) === 409) return this.#has(name, content);
        if (!isNotImplemented(error)) throw this.#failure("write", name, error);
        this.#lacks.conditions = true;
      }
    }
    if ((await this.list(name)).some((object) => object.name === name)) return false;
    await this.write(name, content);
    // Of two that have both found nothing, the later write stays.
    await delay(SETTLE_MS);
    return this.#has(name, content);
  }

  async #has(name: string, content: Uint8Array): Promise<boolean> {
    let offset = 0;
    for await (const piece of (await this.read(name)) ?? []) {
      if (Buffer.compare(piece, content.subarray(offset, offset + piece.length)) !== 0) return false;
      offset += piece.length;
    }
    return offset === content.length;
  }

  async remove(names: readonly string[]): Promise<void> {
    for (let at = 0; at < names.length; at += REMOVED_PER_REQUEST_MAX) {
      const some = names.slice(at, at + REMOVED_PER_REQUEST_MAX);
      if (!this.#lacks.bulkRemoval && (await this.#removeTogether(some))) continue;
      this.#lacks.bulkRemoval = true;
      for (const name of some) {
        await this.#send((client) => client.send(new s3.DeleteObjectCommand(this.#place(name)))).catch(
          (error: Error) => {
            if (error.name !== "NoSuchKey") throw this.#failure("remove", name, error);
          },
        );
      }
    }
  }

  /** Returns false if the service cannot do that. */
  async #removeTogether(names: readonly string[]): Promise<boolean> {
    const Objects = names.map((name) => ({ Key: this.#prefix + name }));
    const request = { Bucket: this.#bucket, Delete: { Objects, Quiet: true } };
    const answer = await this.#send((client) => client.send(new s3.DeleteObjectsCommand(request))).catch((error) => {
      if (!isNotImplemented(error)) throw this.#failure("remove", names[0] ?? "", error);
    });
    const refused = answer?.Errors?.find(({ Code }) => Code !== "NoSuchKey");
    if (refused) throw new RepositoryError(`cannot remove s3://${this.#bucket}/${refused.Key}: ${refused.Message}`);
    return answer !== undefined;
  }

  removeUnfinished(): Promise<void> {
    return this.#attempt("remove the unfinished uploads of", "", async (client) => {
      const [Bucket, Prefix] = [this.#bucket, `${this.#prefix}chain-`];
      const { Uploads = [] } = await client.send(new s3.ListMultipartUploadsCommand({ Bucket, Prefix }));
      for (const { Key, UploadId } of Uploads) {
        await client.send(new s3.AbortMultipartUploadCommand({ Bucket, Key, UploadId })).catch((error: Error) => {
          if (error.name !== "NoSuchUpload") throw error;
        });
      }
    });
  }

  #attempt<T>(verb: string, name: string, work: (client: s3.S3Client) => Promise<T>): Promise<T> {
    return this.#send(work).catch((error: unknown) => Promise.reject(this.#failure(verb, name, error)));
  }

  #failure(verb: string, name: string, error: unknown): RepositoryError {
    if (error instanceof RepositoryError) return error;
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

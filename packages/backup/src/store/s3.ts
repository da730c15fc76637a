// A repository in an S3 bucket. The library signs the requests, and s3-connection.ts sends them.
import { randomUUID } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import * as s3 from "@aws-sdk/client-s3";
import { READERS } from "../names.ts";
import {
  type Content,
  type ObjectStore,
  RepositoryError,
  type StoredObject,
  UnreadableObjectError,
} from "./object-store.ts";
import { ATTEMPTS_MAX, type S3Place } from "./s3-client.ts";
import { type Request, type RequestOptions, S3Connection, type Sender } from "./s3-connection.ts";
import {
  configuredEncryption,
  type EncryptionHeaders,
  requiredEncryption,
  withEncryptionHeaders,
} from "./s3-encryption.ts";
import { hadNoEffect, isNameTaken, isOutage, reasonOf, refusalIn, statusOf } from "./s3-errors.ts";

const PART_BYTES = 8 * 2 ** 20;
/** Some services need parts of equal size, but S3 takes at most 10,000. So they grow only beyond 70 GiB. */
const EQUAL_PARTS = 9000;
const PARTS_PER_DOUBLING = 200;
const COMPLETIONS_MAX = 3;
const REMOVED_PER_REQUEST_MAX = 1000;
/** Without conditional writes: how long after its write a creator looks whether another has replaced the object. */
const SETTLE_MS = 1_000;

const MARK = "etcd-ts-upload";
const NOTE = "etcd-ts-lineage";

const NOT_STORED = "the service has accepted the upload, but does not have the object";

const isNotImplemented = (error: unknown): boolean =>
  statusOf(error) === 501 || statusOf(error) === 405 || (error as Error).name === "NotImplemented";

/** What a failed upload has left. */
export interface UploadState {
  /** The service may have carried out a request to complete it. */
  mayBeStored: boolean;
  /** Its parts could not be removed. */
  mayRemain: boolean;
}

/** `hidden` means that the service does not tell whether the object exists, as to a user who may not read or list. */
export type Description =
  { readonly bytes?: number | undefined; readonly note?: string | undefined } | "none" | "hidden";

/** `versioned` means that the bucket also keeps any earlier object. After `taken`, the upload can still be completed. */
type Completion = "stored" | "versioned" | "taken";

/** Gives the uploaded parts their name. A service without conditional writes replaces an object in spite of `ifAbsent`. */
export type Complete = (condition?: { readonly ifAbsent: boolean }) => Promise<Completion>;

export interface UploadOptions {
  /** Goes into the metadata. */
  readonly note: string | undefined;
  /** Is kept up to date. */
  readonly state?: UploadState;
  /** Runs after the last part. It must complete the upload, or else throw, which removes the parts. */
  publish(complete: Complete): Promise<unknown>;
}

type Metadata = Record<string, string>;

/** Writes with these headers, and undoes that. */
type Trial = (client: Sender, headers: EncryptionHeaders) => Promise<void>;

export class S3Store implements ObjectStore {
  readonly isMetered = true;
  readonly #settings: S3Place;
  readonly #connection: S3Connection;
  /** Empty, or ending in `/`. */
  readonly #prefix: string;
  /** What the service has turned out to do with If-None-Match. */
  #conditions: "unknown" | "obeyed" | "missing" = "unknown";
  #lacksBulkRemoval = false;
  /** Undefined until a write has shown what the bucket needs. */
  #encryption = configuredEncryption();
  #partsNeedEncryption = false;

  /** @param location `s3://BUCKET/PREFIX` */
  constructor(location: string, endpoint: string, options: RequestOptions = {}) {
    const [bucket = "", ...parts] = location.substring("s3://".length).split("/");
    if (bucket === "") throw new RepositoryError(`${location} names no bucket: write s3://BUCKET/FOLDER`);
    this.#settings = { bucket, endpoint, needsVirtualHost: false };
    this.#connection = new S3Connection(this.#settings, options);
    this.#prefix = parts.flatMap((part) => (part === "" ? [] : `${part}/`)).join("");
  }

  get #bucket(): string {
    return this.#settings.bucket;
  }

  #place(name: string): { Bucket: string; Key: string } {
    return { Bucket: this.#bucket, Key: this.#prefix + name };
  }

  list(folder = ""): Promise<StoredObject[]> {
    return this.#attempt("list", folder, async (client) => {
      const found: StoredObject[] = [];
      const request = { Bucket: this.#bucket, Prefix: this.#prefix + folder };
      for (let ContinuationToken: string | undefined; ;) {
        const page = await client.send(new s3.ListObjectsV2Command({ ...request, ContinuationToken }));
        const { Contents = [], IsTruncated, NextContinuationToken: next } = page;
        for (const { Key = "/", Size = 0, LastModified } of Contents) {
          if (Key.endsWith("/")) continue;
          found.push({ name: Key.substring(this.#prefix.length), bytes: Size, modifiedMs: LastModified?.getTime() });
        }
        if (next && next !== ContinuationToken) ContinuationToken = next;
        else if (IsTruncated) throw new Error("the service has cut off the listing, and gives no token to continue it");
        else return found;
      }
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

  async probe(name: string): Promise<void> {
    await this.#readFirstByte(name);
  }

  /** Needs no right to list. */
  exists(name: string): Promise<boolean> {
    return this.#readFirstByte(name).catch((error: Error) => {
      // An empty object has no first byte.
      if (statusOf(error.cause ?? {}) === 416) return true;
      throw error;
    });
  }

  /** Returns false if the object does not exist. */
  async #readFirstByte(name: string): Promise<boolean> {
    using _wait = this.#connection.cancellable();
    try {
      const request = { ...this.#place(name), Range: "bytes=0-0" };
      const { Body } = await this.#connection.send((client) => client.send(new s3.GetObjectCommand(request)));
      // A service may ignore the range.
      for await (const _ of Body as AsyncIterable<Uint8Array>) break;
      return true;
    } catch (error) {
      if ((error as Error).name !== "NoSuchKey") throw this.#failure("read", name, error);
      return false;
    }
  }

  #get(name: string, offset: number): Promise<s3.GetObjectCommandOutput> {
    const request = { ...this.#place(name), ...(offset > 0 && { Range: `bytes=${offset}-` }) };
    return this.#connection.send((client) => client.send(new s3.GetObjectCommand(request)));
  }

  /** Continues a download whose connection breaks, which the library does not do. */
  async *#resuming(name: string, first: s3.GetObjectCommandOutput): AsyncGenerator<Uint8Array> {
    using _wait = this.#connection.cancellable();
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
    if (!(content instanceof Uint8Array))
      return this.#writeInParts(name, content, { publish: (complete) => complete() });
    await this.#put(name, content).catch((error: unknown) => Promise.reject(this.#failure("write", name, error)));
  }

  /** Like `write`, for a name that may have an earlier object of the same size. Needs no right to list. */
  upload(name: string, content: AsyncIterable<Uint8Array>, options: UploadOptions): Promise<void> {
    const { note } = options;
    return this.#writeInParts(name, content, options, { [MARK]: randomUUID(), ...(note && { [NOTE]: note }) });
  }

  async describe(name: string): Promise<Description> {
    try {
      const head = await this.#connection.send((client) => client.send(new s3.HeadObjectCommand(this.#place(name))));
      return { bytes: head.ContentLength, note: head.Metadata?.[NOTE] };
    } catch (error) {
      if (statusOf(error) === 404) return "none";
      if (statusOf(error) === 403 || isNotImplemented(error)) return "hidden";
      throw this.#failure("read", name, error);
    }
  }

  async #put(name: string, Body: Uint8Array, condition: { IfNoneMatch?: string } = {}): Promise<void> {
    const request = { ...this.#place(name), Body, ...condition };
    const trial: Trial = async (client, headers) => {
      const probe = this.#place(`${READERS}encryption-probe`);
      await client.send(new s3.PutObjectCommand({ ...probe, ...headers, Body: Buffer.from("\n") }));
      await client.send(new s3.DeleteObjectCommand(probe)).catch(() => {});
    };
    const { ETag } = await this.#encrypted(trial, (headers) =>
      this.#connection.send((client) => client.send(new s3.PutObjectCommand({ ...request, ...headers }))),
    );
    // Anything on the way, such as the login page of a proxy, can answer 200.
    if (ETag === undefined && !(await this.#has(name, Body))) throw new Error(NOT_STORED);
  }

  /** Sends a request that begins an object. If the first one is refused, finds out whether it lacks encryption headers. */
  async #encrypted<T>(trial: Trial, request: (headers: EncryptionHeaders) => Promise<T>): Promise<T> {
    const used = this.#encryption;
    try {
      const answer = await request(used ?? {});
      this.#encryption ??= {};
      return answer;
    } catch (error) {
      if (used || (error as Error).name !== "AccessDenied") throw error;
      this.#encryption ??= await requiredEncryption((headers) => this.#isAccepted(trial, headers));
      if (!this.#encryption) throw error;
      return this.#encrypted(trial, request);
    }
  }

  #isAccepted(trial: Trial, headers: EncryptionHeaders): Promise<boolean> {
    return this.#connection.sendForCleanUp(async (client) => {
      try {
        await trial(client, headers);
        return true;
      } catch (error) {
        // A service may lack a method. Only a refusal shows that a write needs one.
        if (statusOf(error) === 503 || (statusOf(error) !== 403 && !headers.ServerSideEncryption)) throw error;
        return false;
      }
    });
  }

  /** Waits for the answer even after a signal, because an upload cannot be removed without its ID. */
  async #beginUpload(name: string, Metadata: Metadata | undefined): Promise<s3.AbortMultipartUploadRequest> {
    const place = this.#place(name);
    const begin = async (client: Sender, headers: EncryptionHeaders): Promise<s3.AbortMultipartUploadRequest> => {
      const request = { ...place, ...headers, Metadata };
      const { UploadId } = await client.send(new s3.CreateMultipartUploadCommand(request));
      return { ...place, UploadId };
    };
    const trial: Trial = async (client, headers) => {
      await client.send(new s3.AbortMultipartUploadCommand(await begin(client, headers))).catch(() => {});
    };
    try {
      return await this.#encrypted(trial, (headers) =>
        this.#connection.sendForCleanUp((client) => begin(client, headers)),
      );
    } catch (error) {
      throw this.#failure("write", name, error);
    }
  }

  /** @param metadata has the mark that tells the new object from an earlier one */
  async #writeInParts(
    name: string,
    content: AsyncIterable<Uint8Array>,
    { publish, state = { mayBeStored: false, mayRemain: false } }: Omit<UploadOptions, "note">,
    metadata?: Metadata,
  ): Promise<void> {
    const upload = await this.#beginUpload(name, metadata);
    const mark = metadata?.[MARK];
    try {
      const Parts: s3.CompletedPart[] = [];
      let bytes = 0;
      for await (const Body of partsOf(content)) {
        const part = { ...upload, PartNumber: Parts.length + 1, Body };
        const { ETag } = await this.#attempt("write", name, (client) => this.#uploadPart(client, part));
        Parts.push({ PartNumber: part.PartNumber, ETag });
        bytes += Body.length;
      }

      const isStored = async (isConfirmed: boolean): Promise<boolean> =>
        mark === undefined ? this.#isListed({ name, bytes }) : isConfirmed || this.#hasMark({ name, mark });
      await publish((condition) => {
        const request = { ...upload, MultipartUpload: { Parts }, IfNoneMatch: condition?.ifAbsent ? "*" : undefined };
        return this.#complete(name, request, state, isStored);
      });
    } catch (error) {
      // If this fails in a repository, the next writer removes the parts.
      await this.#connection
        .sendForCleanUp((client) => client.send(new s3.AbortMultipartUploadCommand(upload)))
        .catch((failure: unknown) => {
          state.mayRemain = statusOf(failure) !== 404;
        });
      throw error;
    }
  }

  /** Amazon refuses the encryption header on a part. MinIO applies the bucket's policy to parts too, and then needs it. */
  async #uploadPart(client: Sender, part: s3.UploadPartCommandInput): Promise<s3.UploadPartCommandOutput> {
    const headers = this.#encryption ?? {};
    const send = (hasHeaders: boolean) => {
      const command = new s3.UploadPartCommand(part);
      return client.send(hasHeaders ? withEncryptionHeaders(command, headers) : command);
    };
    try {
      return await send(this.#partsNeedEncryption);
    } catch (error) {
      if (this.#partsNeedEncryption || !headers.ServerSideEncryption || (error as Error).name !== "AccessDenied")
        throw error;
      const answer = await send(true).catch((other: unknown) =>
        Promise.reject(isOutage(other, this.#settings) ? other : error),
      );
      this.#partsNeedEncryption = true;
      return answer;
    }
  }

  /**
   * The status does not tell whether an upload is complete. The service may send 200 before it fails, and after a lost
   * answer, the repeated request finds no upload.
   * @param isStored is told whether the answer has the ETag of the new object
   */
  async #complete(
    name: string,
    request: s3.CompleteMultipartUploadCommandInput,
    state: UploadState,
    isStored: (isConfirmed: boolean) => Promise<boolean>,
  ): Promise<Completion> {
    for (let attempts = 1; ; attempts++) {
      const command = new s3.CompleteMultipartUploadCommand(request);
      if (this.#partsNeedEncryption) withEncryptionHeaders(command, this.#encryption ?? {});
      const { answer, failure } = await this.#connection
        .send(async (client) => {
          const earlier = state.mayBeStored;
          state.mayBeStored = true;
          return client.send(command).catch((error: unknown) => {
            if (hadNoEffect(error)) state.mayBeStored = earlier;
            throw error;
          });
        })
        .then(
          (answer) => ({ answer, failure: new Error(NOT_STORED) }),
          (error: unknown) => ({ answer: undefined, failure: error }),
        );
      // While versioning is suspended, the ID is "null", and the next write replaces that version.
      const isVersioned = Boolean(answer?.VersionId) && answer?.VersionId !== "null";
      if (await isStored(answer?.ETag !== undefined)) return isVersioned ? "versioned" : "stored";

      if (request.IfNoneMatch && isNameTaken(failure)) return "taken";
      if (request.IfNoneMatch && this.#mayRejectCondition(failure))
        return this.#complete(name, { ...request, IfNoneMatch: undefined }, state, isStored);
      if (attempts === COMPLETIONS_MAX || this.#connection.isCancelled) throw this.#failure("write", name, failure);
      await delay(SETTLE_MS);
    }
  }

  /** A service may call the header invalid, or allow it only to a user who may read. */
  #mayRejectCondition(error: unknown): boolean {
    const isRefused = statusOf(error) === 400 || statusOf(error) === 403;
    return isNotImplemented(error) || (isRefused && !isOutage(error, this.#settings));
  }

  async #isListed({ name, bytes }: StoredObject): Promise<boolean> {
    return (await this.list(name)).some((object) => object.name === name && object.bytes === bytes);
  }

  /** Returns false if it cannot be read. */
  #hasMark({ name, mark }: Readonly<Record<"name" | "mark", string>>): Promise<boolean> {
    return this.#connection
      .send((client) => client.send(new s3.HeadObjectCommand(this.#place(name))))
      .then(
        ({ Metadata }) => Metadata?.[MARK] === mark,
        () => false,
      );
  }

  async create(name: string, content: Uint8Array): Promise<boolean> {
    // A service that ignores the condition would replace the object.
    if (this.#conditions !== "obeyed" && (await this.list(name)).some((object) => object.name === name)) return false;
    if (this.#conditions !== "missing") {
      const outcome = await this.#putIfAbsent(name, content);
      // The object may be that of an earlier attempt, whose answer was lost.
      if (outcome === "exists") return this.#has(name, content);
      if (outcome === "written" && this.#conditions === "obeyed") return true;
      // The object exists now, so a second attempt shows whether the service looks at the condition.
      const isObeyed = outcome === "written" && (await this.#putIfAbsent(name, content)) === "exists";
      this.#conditions = isObeyed ? "obeyed" : "missing";
      if (isObeyed) return true;
      if (outcome === "unsupported") await this.write(name, content);
    } else await this.write(name, content);
    // Of two that have both found nothing, the later write stays.
    await delay(SETTLE_MS);
    return this.#has(name, content);
  }

  async #putIfAbsent(name: string, content: Uint8Array): Promise<"written" | "exists" | "unsupported"> {
    try {
      await this.#put(name, content, { IfNoneMatch: "*" });
      return "written";
    } catch (error) {
      if (isNameTaken(error)) return "exists";
      if (isNotImplemented(error)) return "unsupported";
      throw this.#failure("write", name, error);
    }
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
      if (!this.#lacksBulkRemoval && (await this.#removeTogether(some))) continue;
      this.#lacksBulkRemoval = true;
      for (const name of some) {
        await this.#connection
          .sendForCleanUp((client) => client.send(new s3.DeleteObjectCommand(this.#place(name))))
          .catch((error: Error) => {
            if (error.name !== "NoSuchKey") throw this.#failure("remove", name, error);
          });
      }
    }
  }

  /** Returns false if the service cannot do that. */
  async #removeTogether(names: readonly string[]): Promise<boolean> {
    const Objects = names.map((name) => ({ Key: this.#prefix + name }));
    const request = { Bucket: this.#bucket, Delete: { Objects, Quiet: true } };
    const answer = await this.#connection
      .sendForCleanUp((client) => client.send(new s3.DeleteObjectsCommand(request)))
      .catch((error) => {
        if (!isNotImplemented(error) && statusOf(error) !== 400) throw this.#failure("remove", names[0] ?? "", error);
      });
    const refused = answer?.Errors?.find(({ Code }) => Code !== "NoSuchKey");
    if (refused) throw new RepositoryError(`cannot remove s3://${this.#bucket}/${refused.Key}: ${refused.Message}`);
    return answer !== undefined;
  }

  removeUnfinished(): Promise<void> {
    return this.#attempt("remove the unfinished uploads of", "", async (client) => {
      const [Bucket, Prefix] = [this.#bucket, `${this.#prefix}chain-`];
      for (let KeyMarker: string | undefined, UploadIdMarker: string | undefined; ;) {
        const request = { Bucket, Prefix, KeyMarker, UploadIdMarker };
        const page: s3.ListMultipartUploadsOutput = await client.send(new s3.ListMultipartUploadsCommand(request));
        for (const { Key, UploadId } of page.Uploads ?? []) {
          await client.send(new s3.AbortMultipartUploadCommand({ Bucket, Key, UploadId })).catch((error: Error) => {
            if (error.name !== "NoSuchUpload") throw error;
          });
        }
        const hasMoved = page.NextKeyMarker !== KeyMarker || page.NextUploadIdMarker !== UploadIdMarker;
        if (!page.IsTruncated || !hasMoved) return;
        KeyMarker = page.NextKeyMarker;
        UploadIdMarker = page.NextUploadIdMarker;
      }
    });
  }

  #attempt<T>(verb: string, name: string, work: Request<T>): Promise<T> {
    return this.#connection.send(work).catch((error: unknown) => Promise.reject(this.#failure(verb, name, error)));
  }

  #failure(verb: string, name: string, error: unknown): RepositoryError {
    if (error instanceof RepositoryError) return error;
    const reason = reasonOf(error, this.#settings);
    const text = `cannot ${verb} s3://${this.#bucket}/${this.#prefix}${name}: ${reason}`;
    const refusal = verb === "read" ? refusalIn(error) : undefined;
    const failure = refusal
      ? new UnreadableObjectError(text, refusal, { cause: error })
      : new RepositoryError(text, { cause: error });
    failure.reason = reason;
    return failure;
  }
}

/** @param index from 0 */
export const partBytes = (index: number): number =>
  PART_BYTES * 2 ** Math.max(0, 1 + Math.floor((index - EQUAL_PARTS) / PARTS_PER_DOUBLING));

/** Cuts a stream into parts. Each is valid until the next is requested. */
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
      if (partBytes(++count) > part.length) part = Buffer.allocUnsafe(partBytes(count));
    }
    part.set(piece, used);
    used += piece.length;
  }
  yield part.subarray(0, used);
}

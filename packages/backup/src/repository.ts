// An open repository: its store, its description and its keys.
import { createHash, randomUUID } from "node:crypto";
import { isBucketAddress, isRepository, REPOSITORY_FILE } from "@etcd-ts/cli";
import { DirectoryStore } from "./store/directory.ts";
import type { Cipher } from "./encryption.ts";
import { JSON_BYTES_MAX } from "./limits.ts";
import { isLitter, parseName } from "./names.ts";
import { explainAbsence, explainFailure } from "./no-repository.ts";
import { canDecryptFor, recipientProblem } from "./recipients.ts";
import {
  isLost,
  type ObjectStore,
  RepositoryError,
  retold,
  type StoredObject,
  UnusableObjectError,
} from "./store/object-store.ts";
import type { RequestOptions } from "./store/s3-connection.ts";

/** The format that this release writes, and the highest that it reads. */
const FORMAT = 1;

interface Description {
  readonly format: number;
  readonly id: string;
  /** age public keys; none if the repository is not encrypted. */
  readonly recipients: readonly string[];
}

export interface WriterKeys {
  /** age public keys. Without any, an existing repository keeps its own. */
  readonly recipients: readonly string[];
  /** File with a secret key that must open the repository; empty if there is none. */
  readonly identityFile: string;
}

export interface Place extends RequestOptions {
  /** A directory, or `s3://BUCKET/FOLDER`. */
  readonly location: string;
  /** Empty: from the environment. */
  readonly s3Endpoint?: string;
}

const unchanged: Cipher = { bytes: async (input) => input, stream: async (input) => input };

/** Returns whether scp or restic would take a name for another machine. A Windows drive has only one letter. */
export const looksRemote = (location: string): boolean =>
  /^(?:[^/\\]{2,}:(?:~|\/(?!\/))|[^/\\]+@[\w.-]+:(?!\d)|(?:sftp|rest|rclone|azure|swift|b2|gs):)/i.test(location);

async function storeAt(place: Place): Promise<ObjectStore> {
  const { location, s3Endpoint = "" } = place;
  if (isBucketAddress(location)) return new (await import("./store/s3.ts")).S3Store(location, s3Endpoint, place);
  if (location === "" || /^(\w+:\/\/|s3:)/i.test(location)) {
    throw new RepositoryError(`a repository is a directory or s3://BUCKET/FOLDER, not "${location}"`);
  }
  if (looksRemote(location) && !isRepository(location)) {
    throw new RepositoryError(
      `a repository is a local directory or s3://BUCKET/FOLDER, and "${location}" names another machine: ` +
        'mount its directory, or write "./" before the name of a local one',
    );
  }
  return new DirectoryStore(location);
}

const checksumOf = (value: object): string => createHash("sha256").update(JSON.stringify(value)).digest("hex");

function unlessUnusable(error: unknown): undefined {
  if (!isLost(error)) throw error;
}

/** Without a description or a base, a lifecycle rule has left nothing but a writer's or a reader's state. */
const isRemnant = (name: string): boolean => /^(writers|readers)\//.test(name);

export class Repository {
  readonly location: string;
  readonly store: ObjectStore;
  #description: Description = { format: FORMAT, id: "", recipients: [] };
  /** The description is lost, and the bases, which are encrypted, do not name their recipients. */
  #hasUnknownKeys = false;
  /** Why the description cannot be used, if a base stands in for it. */
  descriptionError: UnusableObjectError | undefined;
  /** Encrypts after {@link openForWriting}, and decrypts after {@link unlock}. */
  cipher: Cipher = unchanged;

  private constructor(location: string, store: ObjectStore) {
    this.location = location;
    this.store = store;
  }

  /** Opens an existing repository. Its timeline can be read without a key. */
  static async open(place: Place): Promise<Repository> {
    const repository = new Repository(place.location, await storeAt(place));
    let objects: StoredObject[];
    try {
      if (await repository.#readDescription()) return repository;
      objects = await repository.store.list();
      if (await repository.#recoverDescription(objects)) return repository;
    } catch (error) {
      throw await explainFailure(place, error);
    }
    throw await explainAbsence(place, objects);
  }

  /** Opens a repository, or creates it in an empty place. */
  static async openForWriting(place: Place, { recipients, identityFile }: WriterKeys): Promise<Repository> {
    const repository = new Repository(place.location, await storeAt(place));
    const encrypting = async (keys: readonly string[]): Promise<Cipher> =>
      keys.length === 0 ? unchanged : (await import("./encryption.ts")).encryptingFor(keys);
    const checkIdentity = async (keys: readonly string[]): Promise<void> => {
      if (identityFile === "") return;
      if (keys.length > 0) await (await import("./encryption.ts")).decryptingWith(identityFile, keys, place.location);
      else throw new RepositoryError(`--identity needs an encrypted repository: create one with --recipient`);
    };
    // Refuses a wrong key before it is stored.
    await encrypting(recipients);
    if (!(await repository.#readDescription())) await repository.#create(recipients, checkIdentity);
    const stored = repository.#description.recipients;
    if (recipients.length > 0 && recipients.toSorted().join() !== stored.toSorted().join()) {
      const state = stored.length === 0 ? "is not encrypted" : `is encrypted for ${stored.join(", ")}`;
      throw new RepositoryError(`${place.location} ${state}: other keys need a new repository`);
    }
    await checkIdentity(stored);
    repository.cipher = await encrypting(stored);
    return repository;
  }

  async #create(recipients: readonly string[], check: (keys: readonly string[]) => Promise<void>): Promise<void> {
    const objects = await this.store.list();
    // Another writer may have been faster.
    if (objects.some(({ name }) => name === REPOSITORY_FILE) && (await this.#readDescription())) return;
    if (!(await this.#recoverDescription(objects))) {
      const other = objects.find(({ name }) => !isLitter(name) && !isRemnant(name));
      if (other) {
        throw new RepositoryError(`${this.location} is neither empty nor a backup repository: it has ${other.name}`);
      }
      const problem = recipientProblem(recipients);
      if (problem && !recipients.some(canDecryptFor)) throw new RepositoryError(problem);
      this.#description = { format: FORMAT, id: randomUUID(), recipients };
    } else if (this.#hasUnknownKeys) {
      const lost = `${this.pathOf(REPOSITORY_FILE)} is lost, and the bases are encrypted`;
      if (recipients.length === 0) throw new RepositoryError(`${lost}: give the same --recipient as before`);
      this.#description = { ...this.#description, recipients };
    }
    await check(this.#description.recipients);
    if (!(await this.store.create(REPOSITORY_FILE, this.encodeJson(this.#description)))) await this.#readDescription();
  }

  /** Takes what a lost description said from the newest intact base: a bucket's lifecycle rule removes it first. */
  async #recoverDescription(objects: readonly StoredObject[]): Promise<boolean> {
    const names = objects.flatMap(({ name }) => (parseName(name)?.kind === "base" ? name : []));
    for (const name of names.sort().reverse()) {
      type Found = { id: string; recipients?: string[]; snapshot: StoredObject };
      const base = await this.#parse<Found>(name)
        .then((found) => found && this.#checked(name, found))
        .catch(unlessUnusable);
      if (!base) continue;
      this.#description = { format: FORMAT, id: base.id, recipients: base.recipients ?? [] };
      this.#hasUnknownKeys = !base.recipients && base.snapshot.name.endsWith(".age");
      return true;
    }
    return false;
  }

  /** Writes the description again, so that a lifecycle rule does not remove it before the newest base. */
  renewDescription(): Promise<void> {
    const { format, recipients } = this.#description;
    return this.store.write(REPOSITORY_FILE, this.encodeJson({ format, id: this.id, recipients }));
  }

  /** Returns false if there is none. */
  async #readDescription(): Promise<boolean> {
    try {
      return await this.#readOwnDescription();
    } catch (error) {
      if (!isLost(error)) throw retold(error, (reason) => `cannot read ${this.location}: ${reason}`);
      const isRecovered = await this.store
        .list()
        .then((objects) => this.#recoverDescription(objects))
        .catch(() => false);
      if (!isRecovered || this.#hasUnknownKeys) throw error;
      this.descriptionError = error;
      return true;
    }
  }

  async #readOwnDescription(): Promise<boolean> {
    const found = await this.#parse<Description>(REPOSITORY_FILE);
    if (found === undefined) return false;
    if (found.format > FORMAT) {
      const formats = `format ${found.format}, and this release reads up to ${FORMAT}`;
      throw new RepositoryError(`${this.location} was written by a later release of etcd-ts: it has ${formats}`);
    }
    this.#description = this.#checked(REPOSITORY_FILE, found);
    return true;
  }

  /** Returns whether another process has created the repository anew since it was opened. */
  async wasReplaced(): Promise<boolean> {
    const found = await this.#parse<Description>(REPOSITORY_FILE).catch(unlessUnusable);
    return found?.id !== undefined && found.id !== this.id;
  }

  get id(): string {
    return this.#description.id;
  }

  get recipients(): readonly string[] {
    return this.#description.recipients;
  }

  get isEncrypted(): boolean {
    return this.#hasUnknownKeys || this.recipients.length > 0;
  }

  /** Says so if these tools cannot restore with the private key of a recipient. */
  get recipientWarning(): string | undefined {
    const problem = recipientProblem(this.recipients);
    return (
      problem &&
      (this.recipients.some(canDecryptFor)
        ? problem
        : `these tools can restore nothing from ${this.location}: ${problem}, and use a new repository`)
    );
  }

  /** Makes the content readable. @param identityFile empty if none was given */
  async unlock(identityFile: string): Promise<void> {
    if (!this.isEncrypted) return;
    if (identityFile === "")
      throw new RepositoryError(`${this.location} is encrypted: give its private key with --identity`);
    const { decryptingWith } = await import("./encryption.ts");
    this.cipher = await decryptingWith(identityFile, this.#description.recipients, this.location);
  }

  /** Returns an object's name as messages show it. */
  pathOf(name: string): string {
    return `${this.location.replace(/\/+$/, "")}/${name}`;
  }

  /** Returns undefined if the object does not exist. @throws UnusableObjectError if it is too large */
  async readBytes(name: string, bytesMax: number): Promise<Buffer | undefined> {
    const stream = await this.store.read(name);
    if (!stream) return undefined;
    const pieces: Uint8Array[] = [];
    let bytes = 0;
    for await (const piece of stream) {
      bytes += piece.length;
      if (bytes > bytesMax)
        throw new UnusableObjectError(`${this.pathOf(name)} is damaged: it has over ${bytesMax} bytes`);
      pieces.push(piece);
    }
    return Buffer.concat(pieces);
  }

  /** Adds the repository's ID and a checksum. */
  encodeJson(value: object): Uint8Array {
    const content = { ...value, id: this.id };
    return Buffer.from(`${JSON.stringify({ ...content, checksum: checksumOf(content) })}\n`);
  }

  /** Reads what {@link encodeJson} has made; undefined if the object does not exist. @throws UnusableObjectError */
  async readJson<T extends object>(name: string): Promise<T | undefined> {
    const found = await this.#parse<T & { id: string }>(name);
    if (found === undefined || this.#checked(name, found).id === this.id) return found;
    throw new UnusableObjectError(`${this.pathOf(name)} belongs to another repository`);
  }

  /** Like {@link readJson}, but a damaged object counts as missing. */
  readJsonIfIntact<T extends object>(name: string): Promise<T | undefined> {
    return this.readJson<T>(name).catch(unlessUnusable);
  }

  async #parse<T>(name: string): Promise<T | undefined> {
    // The writer may replace its state during a download that has to be continued.
    const read = () => this.readBytes(name, JSON_BYTES_MAX);
    const bytes = await read().catch((error: unknown) =>
      error instanceof UnusableObjectError ? Promise.reject(error) : read(),
    );
    try {
      return bytes && Object(JSON.parse(bytes.toString()));
    } catch {
      throw new UnusableObjectError(`${this.pathOf(name)} is damaged: it is not JSON`);
    }
  }

  #checked<T extends object>(name: string, found: T): T {
    const { checksum, ...content } = found as { checksum?: string };
    if (checksum === checksumOf(content)) return found;
    throw new UnusableObjectError(`${this.pathOf(name)} is damaged: its checksum does not match`);
  }
}

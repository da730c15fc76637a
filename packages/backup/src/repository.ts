// An open repository: its store, its description and its keys.
import { createHash, randomUUID } from "node:crypto";
import { buffer } from "node:stream/consumers";
import { REPOSITORY_FILE } from "@etcd-ts/cli";
import { DirectoryStore } from "./store/directory.ts";
import type { Cipher } from "./encryption.ts";
import { type ObjectStore, RepositoryError, UnusableObjectError } from "./store/object-store.ts";

/** The format that this release writes, and the highest that it reads. */
const FORMAT = 1;

interface Description {
  readonly format: number;
  readonly id: string;
  /** age public keys; none if the repository is not encrypted. */
  readonly recipients: readonly string[];
}

interface Place {
  /** A directory, or `s3://BUCKET/FOLDER`. */
  readonly location: string;
  /** Empty: from the environment. */
  readonly s3Endpoint?: string;
}

const unchanged: Cipher = { bytes: async (input) => input, stream: async (input) => input };

async function storeAt({ location, s3Endpoint = "" }: Place): Promise<ObjectStore> {
  if (/^s3:\/\//i.test(location)) return new (await import("./store/s3.ts")).S3Store(location, s3Endpoint);
  if (location === "" || /^\w+:\/\//.test(location)) {
    throw new RepositoryError(`a repository is a directory or s3://BUCKET/FOLDER, not "${location}"`);
  }
  return new DirectoryStore(location);
}

const checksumOf = (value: object): string => createHash("sha256").update(JSON.stringify(value)).digest("hex");

export class Repository {
  readonly location: string;
  readonly store: ObjectStore;
  #description: Description = { format: FORMAT, id: "", recipients: [] };
  /** Encrypts after {@link openForWriting}, and decrypts after {@link unlock}. */
  cipher: Cipher = unchanged;

  private constructor(location: string, store: ObjectStore) {
    this.location = location;
    this.store = store;
  }

  /** Opens an existing repository. Its timeline can be read without a key. */
  static async open(place: Place): Promise<Repository> {
    const repository = new Repository(place.location, await storeAt(place));
    if (await repository.#readDescription()) return repository;
    throw new RepositoryError(`${place.location} is not a backup repository: it has no ${REPOSITORY_FILE}`);
  }

  /** Opens a repository, or creates it in an empty place. Without `recipients`, an existing one keeps its own. */
  static async openForWriting(place: Place, recipients: readonly string[]): Promise<Repository> {
    const repository = new Repository(place.location, await storeAt(place));
    const encrypting = async (keys: readonly string[]): Promise<Cipher> =>
      keys.length === 0 ? unchanged : (await import("./encryption.ts")).encryptingFor(keys);
    // Refuses a wrong key before it is stored.
    await encrypting(recipients);
    if (!(await repository.#readDescription())) await repository.#create(recipients);
    const stored = repository.#description.recipients;
    if (recipients.length > 0 && recipients.toSorted().join() !== stored.toSorted().join()) {
      const state = stored.length === 0 ? "is not encrypted" : `is encrypted for ${stored.join(", ")}`;
      throw new RepositoryError(`${place.location} ${state}: other keys need a new repository`);
    }
    repository.cipher = await encrypting(stored);
    return repository;
  }

  async #create(recipients: readonly string[]): Promise<void> {
    const other = (await this.store.list()).find(({ name }) => name !== REPOSITORY_FILE);
    if (other) {
      throw new RepositoryError(`${this.location} is neither empty nor a backup repository: it has ${other.name}`);
    }
    this.#description = { format: FORMAT, id: randomUUID(), recipients };
    if (!(await this.store.create(REPOSITORY_FILE, this.encodeJson(this.#description)))) await this.#readDescription();
  }

  async #readDescription(): Promise<boolean> {
    const found = await this.#parse<Description>(REPOSITORY_FILE);
    if (found === undefined) return false;
    if (found.format > FORMAT) {
      const formats = `format ${found.format}, and this release reads up to ${FORMAT}`;
      throw new RepositoryError(`${this.location} was written by a later release of etcd-ts: it has ${formats}`);
    }
    this.#description = this.#checked(REPOSITORY_FILE, found);
    return true;
  }

  get id(): string {
    return this.#description.id;
  }

  get isEncrypted(): boolean {
    return this.#description.recipients.length > 0;
  }

  /** Makes the content readable. @param identityFile empty if none was given */
  async unlock(identityFile: string): Promise<void> {
    if (!this.isEncrypted) return;
    if (identityFile === "") throw new RepositoryError(`${this.location} is encrypted: give its key with --identity`);
    const { decryptingWith } = await import("./encryption.ts");
    this.cipher = await decryptingWith(identityFile, this.#description.recipients, this.location);
  }

  /** Returns an object's name as messages show it. */
  pathOf(name: string): string {
    return `${this.location.replace(/\/+$/, "")}/${name}`;
  }

  async readBytes(name: string): Promise<Buffer | undefined> {
    const pieces = await this.store.read(name);
    return pieces && buffer(pieces);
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

  async #parse<T>(name: string): Promise<T | undefined> {
    const bytes = await this.readBytes(name);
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

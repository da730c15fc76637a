// A plain snapshot at s3://BUCKET/KEY. It belongs to no repository, and shares only the client with those.
import { REPOSITORY_FILE } from "@etcd-ts/cli";
import type { Place } from "./repository.ts";
import { RepositoryError, refusalOf } from "./store/object-store.ts";
import type { S3Store } from "./store/s3.ts";

/** An address that was opened as a repository is that of one object. */
export class SingleObjectError extends RepositoryError {}

const FOLDER_AND_NAME = /^(s3:\/\/[^/].*)\/([^/]+)$/is;

/** All methods throw {@link RepositoryError}. */
export class SnapshotObject {
  readonly #location: string;
  readonly #store: S3Store;
  readonly #name: string;

  private constructor(location: string, store: S3Store, name: string) {
    this.#location = location;
    this.#store = store;
    this.#name = name;
  }

  /** Sends no request. */
  static async at({ location, s3Endpoint = "" }: Place): Promise<SnapshotObject> {
    const [, folder, name] = FOLDER_AND_NAME.exec(location) ?? [];
    if (!folder || !name) throw new RepositoryError(`${location} names no file: write s3://BUCKET/KEY`);
    const { S3Store } = await import("./store/s3.ts");
    return new SnapshotObject(location, new S3Store(folder, s3Endpoint), name);
  }

  static async exists(place: Place): Promise<boolean> {
    if (!FOLDER_AND_NAME.test(place.location)) return false;
    const object = await SnapshotObject.at(place);
    return object.#store.exists(object.#name);
  }

  async read(): Promise<AsyncIterable<Uint8Array>> {
    const pieces = await this.#store.read(this.#name);
    if (!pieces) throw new RepositoryError(`${this.#location} does not exist`);
    return pieces;
  }

  /** Replaces the object once `content` has ended. If that throws, its error passes through, and nothing is changed. */
  async write(content: AsyncIterable<Uint8Array>): Promise<void> {
    // Nobody could read such an object, and on MinIO it would hide the repository from listings.
    const isRepository = await this.#store.exists(`${this.#name}/${REPOSITORY_FILE}`).catch((error: unknown) => {
      // A job that saves snapshots may have no right to read.
      if (refusalOf(error) === "refused") return false;
      throw error;
    });
    if (isRepository)
      throw new RepositoryError(`${this.#location} is a backup repository: choose another name for the snapshot`);
    await this.#store.replace(this.#name, content);
  }
}

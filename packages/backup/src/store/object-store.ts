// What a repository needs from the place where it is kept.

export interface StoredObject {
  /** Path below the repository, with `/` between its parts. */
  readonly name: string;
  readonly bytes: number;
}

export type Content = Uint8Array | AsyncIterable<Uint8Array>;

/** All methods throw {@link RepositoryError}, except for errors of a `content` stream, which pass through. */
export interface ObjectStore {
  /** Whether each request costs money, so that an idle backup should make few. */
  readonly isMetered: boolean;
  /**
   * May leave out the content of other programs' folders.
   * @param folder limits the result to one folder, such as `writers/`
   */
  list(folder?: string): Promise<StoredObject[]>;
  /** Returns undefined if the object does not exist. */
  read(name: string): Promise<AsyncIterable<Uint8Array> | undefined>;
  /** Creates or replaces an object. It appears whole or not at all, and is durable when the promise resolves. */
  write(name: string, content: Content): Promise<void>;
  /** Like `write`, but returns false and changes nothing if the object exists. Each caller needs content of its own. */
  create(name: string, content: Uint8Array): Promise<boolean>;
  /** Ignores objects that do not exist. */
  remove(names: readonly string[]): Promise<void>;
  /** Frees the space of writes that a killed process has left unfinished. */
  removeUnfinished(): Promise<void>;
}

export class RepositoryError extends Error {
  override readonly name: string = "RepositoryError";
}

/** An object is missing, damaged or from another repository. Other moments may still be restored. */
export class UnusableObjectError extends RepositoryError {
  override readonly name = "UnusableObjectError";
}

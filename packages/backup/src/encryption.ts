// Encryption in the age format. The writer needs only public keys; `age --decrypt` opens a base without our tools.
import { generateKeyPairSync, getFips } from "node:crypto";
import { Readable } from "node:stream";
import { decodeText } from "@etcd-ts/client/text";
import { Decrypter, Encrypter, identityToRecipient, type Recipient } from "age-encryption";
import { errnoText } from "@etcd-ts/formats/go/errno";
import { hideSecret } from "@etcd-ts/formats/secrets";
import { readKeyFile } from "./key-file.ts";
import { decryptNatively, type NativeKey, nativeKey } from "./native-age.ts";
import { recipientProblem } from "./recipients.ts";
import { RepositoryError } from "./store/object-store.ts";

/** Encrypts or decrypts. */
export interface Cipher {
  bytes(input: Uint8Array): Promise<Uint8Array>;
  stream(input: AsyncIterable<Uint8Array>): Promise<AsyncIterable<Uint8Array>>;
}

const webStream = (input: AsyncIterable<Uint8Array>): ReadableStream<Uint8Array> =>
  Readable.toWeb(Readable.from(input, { objectMode: false })) as ReadableStream<Uint8Array>;

/** The keys that `age-keygen` makes by default. The library needs OpenSSL for these, and not for post-quantum ones. */
const X25519_KEY = /^(?:age1[^1]+$|AGE-SECRET-KEY-1)/;

/** Throws if the host's policy forbids these keys. Older FIPS providers still offer X25519, so it is tried. */
function requireAlgorithms(keys: readonly string[]): void {
  if (!getFips() || !keys.some((key) => X25519_KEY.test(key))) return;
  try {
    generateKeyPairSync("x25519");
  } catch {
    throw new RepositoryError(
      "this Node runs in FIPS mode, which forbids the X25519 of age encryption. " +
        "If your policy allows it, use a host without FIPS mode, or the standalone programs with OPENSSL_CONF unset. " +
        "For a new repository, you can omit --recipient, and use an encrypted disk or S3's server-side encryption (ETCD_TS_S3_SSE)",
    );
  }
}

export function encryptingFor(recipients: readonly string[]): Cipher {
  requireAlgorithms(recipients);
  const encrypter = new Encrypter();
  for (const recipient of recipients) {
    try {
      encrypter.addRecipient(recipient);
    } catch {
      // No cause: the decoder throws a TypeError for a key of the wrong length, which would be reported as a bug.
      const problem = recipientProblem([recipient]);
      if (problem) throw new RepositoryError(problem);
      if (recipient.startsWith("age1"))
        throw new RepositoryError("--recipient is mistyped or cut off: copy the age public key again");
      // The text is not shown: it may be the secret key.
      throw new RepositoryError("--recipient takes an age public key, which starts with age1");
    }
  }
  const joint = recipients.length > 1 ? withJointRecipient(encrypter) : encrypter;
  return { bytes: (input) => joint.encrypt(input), stream: (input) => joint.encrypt(webStream(input)) };
}

/**
 * The library refuses a post-quantum key beside a classic one. A repository may have both, and its backup must not stop,
 * so they count as one recipient. The files are as strong as the classic key.
 */
function withJointRecipient(encrypter: Encrypter): Encrypter {
  // The library exports no parser of recipients. encryption.test.ts pins this field.
  const { recipients } = encrypter as unknown as { readonly recipients: readonly Recipient[] };
  const joint = new Encrypter();
  joint.addRecipient({
    wrapFileKey: async (fileKey) =>
      (await Promise.all(recipients.map(async (each) => each.wrapFileKey(fileKey)))).flat(),
  });
  return joint;
}

/** Reads a file as `age-keygen` writes it. Throws unless it has the key of one of the recipients, if they are known. */
export async function decryptingWith(file: string, recipients: readonly string[], location: string): Promise<Cipher> {
  const decrypter = new Decrypter();
  const own: string[] = [];
  const natives: NativeKey[] = [];
  const lines = linesOf(file);
  requireAlgorithms(lines);
  for (const [number, line] of lines.entries()) {
    if (line === "" || line.startsWith("#") || isPluginKey(line)) continue;
    try {
      own.push(await identityToRecipient(line));
      decrypter.addIdentity(line);
      natives.push(...[nativeKey(line)].filter((key) => key !== undefined));
    } catch {
      throw new RepositoryError(`${file}: line ${number + 1} is not a private age key`);
    }
  }
  if (own.length === 0) {
    const cause = lines.some(isPluginKey)
      ? "has only keys of age plugins, which are not supported"
      : "has no private key";
    throw new RepositoryError(`${file} ${cause}: give the file that age-keygen has written`);
  }
  if (recipients.length > 0 && !own.some((recipient) => recipients.includes(recipient))) {
    const wanted = `${location} is encrypted for ${recipients.join(", ")}`;
    throw new RepositoryError(
      `${file} has the wrong key: ${wanted}; nothing can be restored without the matching private key`,
    );
  }
  return {
    bytes: async (input) => decryptNatively(input, natives) ?? decrypter.decrypt(input),
    stream: (input) => decrypter.decrypt(webStream(input)),
  };
}

const isPluginKey = (line: string): boolean => line.startsWith("AGE-PLUGIN-");

/** `age --passphrase` has encrypted such a file. It must not be taken for text in a wrong encoding, and saved anew. */
function refuseEncrypted(file: string, content: Buffer): Buffer {
  if (!/^\s*(age-encryption\.org\/|-----BEGIN AGE ENCRYPTED FILE)/.test(content.toString("latin1", 0, 64)))
    return content;
  throw new Error(`it is encrypted with a passphrase; leave it as it is, and use --identity <(age --decrypt ${file})`);
}

function linesOf(file: string): string[] {
  try {
    return decodeText(refuseEncrypted(file, readKeyFile(file)))
      .split("\n")
      .map((line) => line.trim());
  } catch (error) {
    if (hideSecret("identity", file) !== file) {
      throw new RepositoryError("--identity takes the name of the key's file, and not the key itself");
    }
    throw new RepositoryError(`cannot read the key ${file}: ${errnoText(error)}`, { cause: error });
  }
}

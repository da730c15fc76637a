// Encryption at rest, as the API server does it. A value is `k8s:enc:<provider>:<version>:<key name>:`, a nonce, and the
// ciphertext. Of the providers that the configuration lists for a resource, all read, and the first key writes.
import { createCipheriv, createDecipheriv, type CipherGCMTypes, randomBytes } from "node:crypto";
import { xsalsa20poly1305 } from "@noble/ciphers/salsa.js";
import { ERROR, ExitError, keyText, terminalText } from "@etcd-ts/cli";
import { CBOR_PREFIX } from "./cbor.ts";
import { ENCRYPTED, encryptionLabel, PROTOBUF } from "./object.ts";
import { startsWith } from "./values.ts";

/** Stands for the label of a value that is not encrypted. */
export const IDENTITY = "identity";

interface Sealing {
  readonly secret: Uint8Array;
  readonly nonce: Uint8Array;
  /** The value's key in etcd, which aesgcm authenticates. */
  readonly key: Uint8Array;
}

interface Provider {
  readonly secretBytes: readonly number[];
  readonly nonceBytes: number;
  seal(plain: Uint8Array, sealing: Sealing): Uint8Array;
  /** @throws if the secret is wrong, as far as the cipher can tell */
  open(sealed: Uint8Array, sealing: Sealing): Uint8Array;
}

const TAG_BYTES = 16;
const gcm = (secret: Uint8Array) => `aes-${secret.length * 8}-gcm` as CipherGCMTypes;
const through = (cipher: { update(data: Uint8Array): Buffer; final(): Buffer }, data: Uint8Array): Buffer =>
  Buffer.concat([cipher.update(data), cipher.final()]);

export const PROVIDERS: Readonly<Record<string, Provider>> = {
  aescbc: {
    secretBytes: [16, 24, 32],
    nonceBytes: 16,
    seal: (plain, { secret, nonce }) => through(createCipheriv(`aes-${secret.length * 8}-cbc`, secret, nonce), plain),
    open: (data, { secret, nonce }) => through(createDecipheriv(`aes-${secret.length * 8}-cbc`, secret, nonce), data),
  },
  aesgcm: {
    secretBytes: [16, 24, 32],
    nonceBytes: 12,
    seal(plain, { secret, nonce, key }) {
      const cipher = createCipheriv(gcm(secret), secret, nonce).setAAD(key);
      return Buffer.concat([through(cipher, plain), cipher.getAuthTag()]);
    },
    open(sealed, { secret, nonce, key }) {
      const cipher = createDecipheriv(gcm(secret), secret, nonce, { authTagLength: TAG_BYTES }).setAAD(key);
      return through(cipher.setAuthTag(sealed.subarray(-TAG_BYTES)), sealed.subarray(0, -TAG_BYTES));
    },
  },
  secretbox: {
    secretBytes: [32],
    nonceBytes: 24,
    seal: (plain, { secret, nonce }) => xsalsa20poly1305(secret, nonce).encrypt(plain),
    open: (sealed, { secret, nonce }) => xsalsa20poly1305(secret, nonce).decrypt(sealed),
  },
};

export interface EncryptionKey {
  /** Such as `aescbc:v1:key1`, or {@link IDENTITY}. */
  readonly label: string;
  /** Undefined for identity and KMS. */
  readonly cipher?: { readonly provider: Provider; readonly secret: Uint8Array };
}

export interface EncryptionRule {
  /** Such as `secrets`, `widgets.example.com`, `*.apps` or `*.*`. */
  readonly resources: readonly string[];
  readonly keys: readonly EncryptionKey[];
}

export const labelOf = (value: Uint8Array): string => encryptionLabel(value) ?? IDENTITY;

const secretOf = ({ cipher }: EncryptionKey): Uint8Array => cipher?.secret ?? new Uint8Array(0);

export const isSameKey = (a: EncryptionKey, b: EncryptionKey): boolean =>
  a.label === b.label && Buffer.compare(secretOf(a), secretOf(b)) === 0;

export const isKms = (label: string): boolean => label.startsWith("kms:");

const headerOf = (label: string): Buffer => Buffer.concat([ENCRYPTED, Buffer.from(`${label}:`)]);

/** aescbc has no check of its own, and one wrong secret in 256 gives a valid padding. */
const isPlausible = (plain: Uint8Array): boolean =>
  [PROTOBUF, CBOR_PREFIX, Buffer.from('{"')].some((start) => startsWith(plain, start));

export function encrypt({ label, cipher }: EncryptionKey, key: Uint8Array, plain: Uint8Array): Uint8Array {
  if (!cipher) return plain;
  const nonce = randomBytes(cipher.provider.nonceBytes);
  return Buffer.concat([headerOf(label), nonce, cipher.provider.seal(plain, { secret: cipher.secret, nonce, key })]);
}

export class Encryption {
  /** The name of the configuration file; undefined if none was given. */
  readonly file: string | undefined;
  readonly #rules: readonly EncryptionRule[];

  constructor(file?: string, rules: readonly EncryptionRule[] = []) {
    this.file = file && terminalText(file);
    this.#rules = rules;
  }

  /** Returns the plain value, and the key that it was stored with; undefined if no key opens it. */
  open(key: Uint8Array, value: Uint8Array): { readonly plain: Uint8Array; readonly by: EncryptionKey } | undefined {
    if (!startsWith(value, ENCRYPTED)) return { plain: value, by: { label: IDENTITY } };
    for (const by of this.#rules.flatMap(({ keys }) => keys)) {
      const header = headerOf(by.label);
      if (!by.cipher || !startsWith(value, header)) continue;
      const { provider, secret } = by.cipher;
      const end = header.length + provider.nonceBytes;
      try {
        const plain = provider.open(value.subarray(end), { secret, nonce: value.subarray(header.length, end), key });
        if (isPlausible(plain)) return { plain, by };
      } catch {
        // Another key may have the same name.
      }
    }
    return undefined;
  }

  /** Returns the plain value, or the value itself if no key opens it. */
  opened(key: Uint8Array, value: Uint8Array): Uint8Array {
    return this.open(key, value)?.plain ?? value;
  }

  /** Returns {@link opened} as a function that, given a file, warns once for each key that it cannot use. */
  opener(err: { write(text: string): void }): (key: Uint8Array, value: Uint8Array) => Uint8Array {
    const reported = new Set([IDENTITY]);
    return (key, value) => {
      const result = this.opened(key, value);
      const label = labelOf(result);
      if (this.file !== undefined && !reported.has(label))
        err.write(`Warning: ${keyText(key)} ${this.obstacle(label)}\n`);
      reported.add(label);
      return result;
    };
  }

  /** @throws ExitError that says why the value cannot be decrypted */
  decrypt(key: Uint8Array, value: Uint8Array): Uint8Array {
    const plain = this.open(key, value)?.plain;
    if (plain) return plain;
    throw new ExitError(ERROR, `${keyText(key)} ${this.obstacle(labelOf(value))}`);
  }

  lists(label: string): boolean {
    return this.#rules.some(({ keys }) => keys.some((each) => each.label === label));
  }

  /** Says why a value with this label cannot be decrypted, and what to do; the text follows the value's name. */
  obstacle(label: string): string {
    const start = `is encrypted with ${label}`;
    if (isKms(label)) return `${start}, which only the API server can decrypt; revert can write it back unchanged`;
    if (this.file === undefined) return `${start}: add --encryption-config with the API server's configuration file`;
    const problem = this.lists(label)
      ? `but the key of that name in ${this.file} does not open it`
      : `which ${this.file} lacks`;
    return `${start}, ${problem}: add the key of that time to a copy of the file, after the current key`;
  }

  /** Returns the key with which the API server writes a resource. @param group empty for the core group */
  currentKey(plural: string, group: string): EncryptionKey {
    return this.keysOf(plural, group)[0] ?? { label: IDENTITY };
  }

  /** Returns the keys with which the API server reads a resource. @param group empty for the core group */
  keysOf(plural: string, group: string): readonly EncryptionKey[] {
    const names = [group === "" ? plural : `${plural}.${group}`, `*.${group}`, "*.*"];
    const rules = this.#rules.filter(({ resources }) => resources.some((each) => names.includes(each)));
    return rules.length === 0 ? [{ label: IDENTITY }] : rules.flatMap(({ keys }) => keys);
  }
}
